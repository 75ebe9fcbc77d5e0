package lag

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestTimeoutGrowsWithTheDelay(t *testing.T) {
	const base = 250 * time.Millisecond
	for name, tt := range map[string]struct{ before, meanwhile, least, most time.Duration }{
		"healthy":          {0, 0, base, base},
		"noise":            {20 * time.Millisecond, 20 * time.Millisecond, base, base},
		"throttled":        {90 * time.Millisecond, 0, 900 * time.Millisecond, 900 * time.Millisecond},
		"overload begins":  {0, 300 * time.Millisecond, 2500 * time.Millisecond, 3 * time.Second},
		"overload deepens": {100 * time.Millisecond, time.Hour, MaxTimeout, MaxTimeout},
		"hopeless":         {time.Hour, time.Hour, MaxTimeout, MaxTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m, began := new(Monitor), time.Now()
				m.Record(tt.before)
				ctx, cancel := m.WithTimeout(t.Context(), base)
				defer cancel()
				time.Sleep(base / 2)
				m.Record(tt.meanwhile)
				<-ctx.Done()
				took, cause := time.Since(began), context.Cause(ctx)
				if took < tt.least || took > tt.most || !errors.Is(cause, context.DeadlineExceeded) {
					t.Errorf("the context ends after %v with %v", took, cause)
				}
				time.Sleep(30 * time.Second)
				if d := m.Delay(); d != 0 {
					t.Errorf("Delay() after 30 s = %v, want 0", d)
				}
			})
		})
	}
}

// However long a pause was, the answer gets time to be read afterwards, but only once.
func TestPauseExtendsATimeout(t *testing.T) {
	timeout := new(Monitor).NewTimeout(time.Second)
	if first, second := timeout.Extend(time.Hour), timeout.Extend(time.Hour); !first || second {
		t.Errorf("Extend(1h) twice = %t, %t; want true, false", first, second)
	}
}

// memberlist dials with the rest of a time that may be over.
func TestEmptyTimeoutEnds(t *testing.T) {
	if timeout := new(Monitor).NewTimeout(0); timeout.Extend(0) {
		t.Error("Extend(0) = true, want false")
	}
}

// Simulated time has no run queue, so this test fills a real one.
func TestYieldNoticesOtherWork(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	var work sync.WaitGroup
	t.Cleanup(work.Wait)
	for range 4 {
		work.Go(func() {
			for t.Context().Err() == nil {
			}
		})
	}
	m := new(Monitor)
	for range 100 {
		m.Yield()
		if m.IsBusy() {
			return
		}
	}
	t.Error("the process doesn't count as busy")
}
