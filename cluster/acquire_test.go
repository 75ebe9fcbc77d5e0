package cluster

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// The slot is taken. Each call returns at once, except the first, whose context ends after 1 s.
func TestAcquireWaitErrors(t *testing.T) {
	rule := bucket.MustRule("export", "1 concurrent")
	simulate(t, 1, func(t *testing.T, nodes []*Node) {
		patient, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		done, cancel := context.WithCancel(t.Context())
		cancel()
		if _, _, err := nodes[0].AcquireWait(t.Context(), rule, "alice"); err != nil {
			t.Fatal(err)
		}
		for _, tt := range []struct {
			ctx  context.Context
			rule *bucket.Rule
			want error
		}{
			{patient, rule, context.DeadlineExceeded},
			{done, rule, context.Canceled},
			{t.Context(), nil, bucket.ErrNilRule},
			{t.Context(), bucket.MustRule("export", "1/second"), bucket.ErrNotConcurrencyLimit},
			{t.Context(), bucket.MustRule("export", "0 concurrent"), bucket.ErrNever},
			{t.Context(), bucket.MustRule("export", "1 concurrent; mode shadow"), nil},
			{t.Context(), bucket.MustRule("export", "1 concurrent; mode off"), nil},
		} {
			release, _, err := nodes[0].AcquireWait(tt.ctx, tt.rule, "alice")
			release()
			if !errors.Is(err, tt.want) {
				t.Errorf("AcquireWait(%v) = %v, want %v", tt.rule, err, tt.want)
			}
		}
	})
}

func TestCloseEndsWaits(t *testing.T) {
	rule := bucket.MustRule("export", "1 concurrent")
	simulate(t, 2, func(t *testing.T, nodes []*Node) {
		release, _, err := nodes[0].AcquireWait(t.Context(), rule, "alice")
		if err != nil {
			t.Fatal(err)
		}
		waits := make(chan error, 1)
		go func() {
			_, _, err := nodes[1].AcquireWait(t.Context(), rule, "alice")
			waits <- err
		}()
		time.Sleep(time.Second)
		go nodes[1].Close()
		synctest.Wait()
		if err := <-waits; !errors.Is(err, bucket.ErrClosed) {
			t.Errorf("AcquireWait() during Close = %v, want ErrClosed", err)
		}
		if _, _, err := nodes[1].AcquireWait(t.Context(), rule, "alice"); !errors.Is(err, bucket.ErrClosed) {
			t.Errorf("AcquireWait() after Close = %v, want ErrClosed", err)
		}
		release()
		if _, _, err := nodes[0].AcquireWait(t.Context(), rule, "alice"); err != nil {
			t.Error(err)
		}
	})
}

// Operators raise the limit, and then switch the rule off, while callers of two replicas wait.
func TestSettingsWakeCallers(t *testing.T) {
	rule := bucket.MustRule("export", "1 concurrent")
	simulate(t, 2, func(t *testing.T, nodes []*Node) {
		var running atomic.Int64
		for i := range 8 {
			go func() {
				if _, _, err := nodes[i%2].AcquireWait(t.Context(), rule, "alice"); err == nil {
					running.Add(1)
				}
			}()
		}
		for _, change := range []struct {
			set  func() error
			want int64
		}{
			{func() error { return nil }, 1},
			{func() error { return override(nodes[0], rule, "3 concurrent") }, 3},
			{func() error { return override(nodes[1], rule, "mode off") }, 8},
		} {
			if err := change.set(); err != nil {
				t.Error(err)
			}
			time.Sleep(2 * time.Second)
			if n := running.Load(); n != change.want {
				t.Errorf("%d requests run, want %d", n, change.want)
			}
		}
	})
}

// Operators close a queue by the limit 0. Callers of two replicas get the same error as new
// callers.
func TestLimitZeroEndsWaits(t *testing.T) {
	rule := bucket.MustRule("export", "1 concurrent")
	simulate(t, 2, func(t *testing.T, nodes []*Node) {
		release, _, err := nodes[0].AcquireWait(t.Context(), rule, "alice")
		if err != nil {
			t.Fatal(err)
		}
		defer release()
		waits := make(chan error)
		for i := range 8 {
			go func() {
				_, _, err := nodes[i%2].AcquireWait(t.Context(), rule, "alice")
				waits <- err
			}()
		}
		time.Sleep(time.Second)
		if err := override(nodes[0], rule, "0 concurrent"); err != nil {
			t.Fatal(err)
		}
		changed := time.Now()
		for range 8 {
			if err := <-waits; !errors.Is(err, bucket.ErrNever) || time.Since(changed) > 2*time.Second {
				t.Errorf("AcquireWait() = %v after %v, want ErrNever within 2s", err, time.Since(changed))
			}
		}
	})
}
