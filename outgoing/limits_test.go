package outgoing

import (
	"context"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
)

func TestLongestWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const s = time.Second
		job := t.Context()
		inHTTP := context.WithValue(job, http.ServerContextKey, &http.Server{})
		inGRPC := grpc.NewContextWithServerTransportStream(job, struct{ grpc.ServerTransportStream }{})
		within := func(ctx context.Context, d time.Duration) context.Context {
			ctx, cancel := context.WithTimeout(ctx, d)
			t.Cleanup(cancel)
			return ctx
		}
		for name, tt := range map[string]struct {
			ctx           context.Context
			maxWait, want time.Duration
		}{
			"a job":                     {job, 0, 120 * s},
			"a job with MaxWait":        {job, 900 * s, 900 * s},
			"a job from a handler":      {context.WithoutCancel(inHTTP), 0, 120 * s},
			"a deadline":                {within(job, 600*s), 0, 300 * s},
			"a deadline after MaxWait":  {within(job, 10*s), s, s},
			"a deadline before MaxWait": {within(job, 10*s), 60 * s, 5 * s},
			"an HTTP handler":           {inHTTP, 0, 3 * s},
			"a gRPC handler":            {inGRPC, 0, 3 * s},
			"a handler with a timeout":  {within(inHTTP, 600*s), 0, 3 * s},
			"a handler with MaxWait":    {inHTTP, 20 * s, 20 * s},
		} {
			if got := (&limits{maxWait: tt.maxWait}).longestWait(tt.ctx); got != tt.want {
				t.Errorf("%s: longestWait() = %v, want %v", name, got, tt.want)
			}
		}
	})
}
