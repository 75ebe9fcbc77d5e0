package membership

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/idle"
)

func TestBurstOfChangesMakesOneView(t *testing.T) {
	const ms = time.Millisecond
	for _, tt := range []struct {
		name  string
		pause time.Duration // between changes after the first
		last  time.Duration // no change comes later
		want  time.Duration // the end of the burst
	}{
		{"one change", ms, 0, 50 * ms},
		{"a burst", 20 * ms, 300 * ms, 350 * ms},
		{"changes without an end", 40 * ms, time.Hour, 500 * ms},
		{"a change after the burst", 51 * ms, 51 * ms, 50 * ms},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				changes := idle.NewSignal()
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				go func() {
					for at := tt.pause; at <= tt.last && ctx.Err() == nil; at += tt.pause {
						idle.Sleep(ctx, tt.pause)
						changes.Send()
						changes.Send()
					}
				}()
				began := time.Now()
				debounce(ctx, changes)
				if took := time.Since(began); took != tt.want {
					t.Errorf("ended after %v, want %v", took, tt.want)
				}
			})
		})
	}
}
