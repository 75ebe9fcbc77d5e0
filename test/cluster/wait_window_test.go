package cluster_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/waittest"
	"github.com/shoal-dev/shoal/test/sim"
)

// 2,000 workers begin just before midnight, and queue for longer than the day lasts.
func TestQueueAcrossMidnightKeepsTheQuota(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		r, rule := s.StartAlone(), bucket.MustRule("provider", "50/second burst 1; 2500/day calendar")
		midnight := time.Now().Truncate(bucket.Day).Add(bucket.Day)
		time.Sleep(time.Until(midnight) - time.Second)
		var nextDay atomic.Int64
		waittest.NewBacklog(s).Start(2000, func(ctx context.Context, _ int) error {
			if _, err := r.Wait(ctx, rule, "a", 1); err != nil {
				return waittest.ErrDone // the quota is used up
			}
			if !time.Now().Before(midnight) {
				nextDay.Add(1)
			}
			return nil
		}).Wait()
		if n := nextDay.Load(); n != 2500 {
			s.Errorf("%d calls leave on the next day, want 2,500", n)
		}
	})
}

// Under a slow limit beside a short window, nearly every turn lies beyond the current window. It is
// still assigned, or Takes would get every token.
func TestSlowQueueBesideAShortWindow(t *testing.T) {
	for _, text := range []string{"30/minute; 10/second fixed", "30/minute sliding; 50/second fixed"} {
		t.Run(text, func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				r, rule := s.StartAlone(), bucket.MustRule("api", text)
				defer keepTaking(s, r, rule, "a", 100*time.Millisecond).Stop()
				time.Sleep(70 * time.Second)
				for timeout, want := range map[time.Duration]error{time.Minute: nil, 2 * time.Second: context.DeadlineExceeded} {
					ctx, cancel := context.WithTimeout(s.Context(), timeout)
					defer cancel()
					longest := 10 * time.Second
					if want != nil {
						longest = 0
					}
					began := time.Now()
					if _, err := r.Wait(ctx, rule, "a", 5); !errors.Is(err, want) || time.Since(began) > longest {
						s.Errorf("Wait() with a timeout of %v = %v after %v, want %v within %v", timeout, err, time.Since(began), want, longest)
					}
				}
			})
		})
	}
}

// Callers of mixed costs give up in a random order. They leave no charge in later windows.
func TestAbandonedQueueDelaysTheNextCallerByOneWindow(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		r, rule := s.StartAlone(), bucket.MustRule("provider", "10 per 20s fixed")
		random := rand.New(rand.NewPCG(1, 2))
		var waiting sync.WaitGroup
		for range 300 {
			ctx, cancel := context.WithCancel(s.Context())
			time.AfterFunc(time.Second+time.Duration(random.Int64N(int64(time.Second))), cancel)
			cost := 1 + random.Int64N(10)
			waiting.Go(func() { _, _ = r.Wait(ctx, rule, "a", cost) })
			time.Sleep(time.Millisecond)
		}
		waiting.Wait()
		began := time.Now()
		if _, err := r.Wait(s.Context(), rule, "a", 10); err != nil || time.Since(began) > 20*time.Second {
			s.Errorf("Wait() = %v after %v, want nil within 20s", err, time.Since(began))
		}
	})
}

// A Wait is refused because its turn is too late. That must not deny a Take, for which the queue of
// the leaky bucket still has room, although the turn also lies beyond the window.
func TestRefusedWaitDeniesNoTake(t *testing.T) {
	withLine(t, "5/second leaky burst 100; 60/minute fixed aligned", func(s *sim.Cluster, rule *bucket.Rule, key string) {
		time.Sleep(time.Until(time.Now().Truncate(time.Minute).Add(time.Minute - 2*time.Second)))
		r := s.Replicas[1]
		r.MustTake(rule, key, 20)
		if refused := offer(s, 3, 0, time.Second, waitingFor(rule, key)); refused != 3 {
			s.Errorf("%d of 3 calls are refused, want all", refused)
		}
		if d := r.MustTake(rule, key, 1); !d.Allowed {
			s.Errorf("Take() = %+v, want allowed", d)
		}
	})
}

// A queue reaches across the end of a window that hasn't been filled. The provider's next window
// begins when its first call arrives, and ours must not begin earlier.
func TestWindowBeginsWhenItsFirstCallLeaves(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		r := s.StartAlone()
		ours, providers := bucket.MustRule("ours", "1/second burst 1; 10/minute fixed"), bucket.MustRule("provider", "10/minute fixed")
		send := func(calls int) {
			for range calls {
				if _, err := r.Wait(s.Context(), ours, "a", 1); err != nil || !r.MustTake(providers, "a", 1).Allowed {
					s.Errorf("Wait() = %v, want a turn that the provider accepts", err)
				}
			}
		}
		send(1)
		time.Sleep(time.Minute - time.Second/2)
		send(21)
	})
}
