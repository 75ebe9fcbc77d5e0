package grpcmw_test

import (
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-dev/shoal/grpcmw"
)

// describeRefusal returns ABORTED, with a message that shows the Refusal.
func describeRefusal(_ *grpcmw.Call, why grpcmw.Refusal) error {
	text := fmt.Sprintf("%v %q", why.Status.Code(), why.Rule)
	if wait, ok := why.RetryAfter(); ok {
		text += " for " + wait.String()
	}
	if why.Penalized() {
		text += ", penalized"
	}
	if errors.Is(why.Err, grpcmw.ErrNoKey) {
		text += ", no key"
	}
	return status.Error(codes.Aborted, text)
}

// Refused sees each kind of refusal, of calls, streams and messages.
func TestRefused(t *testing.T) {
	tooCostly := grpcmw.CostBy(func(*grpcmw.Call) (int64, error) { return 2, nil })
	for _, tt := range []struct {
		rule   string
		option grpcmw.Option
		want   string
	}{
		{"1/minute", everybody, `ResourceExhausted "api" for 1m0s`},
		{"1/minute; penalty 1/hour", everybody, `ResourceExhausted "api" for 1h0m0s, penalized`},
		{"1/minute", tooCostly, `InvalidArgument "api"`},
		{"1/minute", grpcmw.Bearer(), `InvalidArgument "", no key`},
	} {
		for unit, opts := range map[string][]grpcmw.Option{"calls": {tt.option}, "messages": {tt.option, grpcmw.PerMessage()}} {
			synctest.Test(t, func(t *testing.T) {
				limits := grpcmw.New(newNode(t), everybody, grpcmw.Refused(describeRefusal), grpcmw.Log(slog.New(slog.DiscardHandler)))
				c := serve(t, limits.Rule("api", tt.rule, opts...), service{})
				errs := map[string]error{}
				for range 4 { // uses up the limit and the penalty
					errs["unary"] = call(t.Context(), c).err
				}
				for kind, open := range kinds {
					_, errs[kind] = open(t.Context(), c)
				}
				for kind, err := range errs {
					if s := status.Convert(err); s.Code() != codes.Aborted || s.Message() != tt.want {
						t.Errorf("limit on %s: %s call = %v, want Aborted with %s", unit, kind, err, tt.want)
					}
				}
			})
		}
	}
}

func TestRefusedLetsNoCallThrough(t *testing.T) {
	keep := grpcmw.Refused(func(*grpcmw.Call, grpcmw.Refusal) error { return nil })
	limits := grpcmw.New(newNode(t), everybody, keep).Rule("api", "5/day")
	if got := countRuns(t.Context(), limits); got != 5 {
		t.Errorf("the handler ran %d times, want 5", got)
	}
	checkDenial(t, intercept(t.Context(), limits, "/s/M"), "api", "5 per 1 day")
}
