package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/operator"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

// queue has callers that wait once for one key, and the times of their turns.
type queue struct {
	sync.WaitGroup
	s     *sim.Cluster
	rule  *bucket.Rule
	began time.Time

	mu    sync.Mutex
	turns []time.Duration
}

func newQueue(s *sim.Cluster, text string) *queue {
	return &queue{s: s, rule: bucket.MustRule("provider", text), began: time.Now()}
}

// arrive adds a caller. If it is refused, it gives its turn back instead of using it.
func (q *queue) arrive(r *sim.Replica, isRefused bool) context.CancelFunc {
	ctx, cancel := context.WithCancel(q.s.Context())
	q.Go(func() {
		defer cancel()
		d, err := r.Wait(ctx, q.rule, "a", 1)
		switch {
		case errors.Is(err, context.Canceled):
		case err != nil || d.Degraded:
			q.s.Errorf("Wait() = %+v, %v; want the owner's decision", d, err)
		case isRefused:
			r.MustRefund(d.Receipt)
		default:
			q.mu.Lock()
			defer q.mu.Unlock()
			q.turns = append(q.turns, time.Since(q.began))
		}
	})
	synctest.Wait()
	return cancel
}

// check waits for all callers, and fails the test if more than most turns lie within a span.
func (q *queue) check(most int, span time.Duration) {
	q.s.Helper()
	q.Wait()
	for i := most; i < len(q.turns); i++ {
		if q.turns[i]-q.turns[i-most] < span-2*sim.RoundTrip {
			q.s.Fatalf("%d turns within %v: %v; want at most %d", most+1, span, q.turns[i-most:i+1], most)
		}
	}
}

// In any order of arrivals, cancellations, refunds and blocks, the turns keep the limit, and none
// is in a block.
func TestTurnIsGivenOnce(t *testing.T) {
	sim.Long(t)
	for _, tt := range []struct {
		limit string
		most  int // turns
		span  time.Duration
	}{
		{"10/second burst 1", 1, time.Second / 10},
		{"10/second burst 3", 3, time.Second / 10},
		{"10/second leaky", 1, time.Second / 10},
		{"10/second burst 1; 1000/day fixed", 1, time.Second / 10},
		{"5/second fixed aligned", 10, time.Second},
		{"5/second sliding", 10, time.Second},
		{"5/second log", 5, time.Second},
	} {
		for _, replicas := range []int{1, 3} {
			t.Run(fmt.Sprint(tt.limit, " on ", replicas), func(t *testing.T) {
				if replicas > 1 {
					sim.Long(t)
				}
				sim.RunReplicas(t, replicas, func(s *sim.Cluster) {
					q := newQueue(s, tt.limit)
					var cancels []context.CancelFunc
					var blocks [][2]time.Duration
					for range 200 {
						switch event := s.Random.IntN(100); {
						case event < 50 || len(cancels) == 0:
							cancels = append(cancels, q.arrive(s.Any(), event < 5))
						case event < 80: // one of the last callers, who are likely to be waiting
							cancels[max(0, len(cancels)-1-s.Random.IntN(10))]()
						case event < 82:
							length := s.Between(100*time.Millisecond, 2*time.Second)
							end := time.Since(q.began) + length
							setup.Must(t, s.Any().Block(s.Context(), q.rule, "a", length))
							blocks = append(blocks, [2]time.Duration{time.Since(q.began) + sim.RoundTrip, end})
						default:
							time.Sleep(s.Between(0, 150*time.Millisecond))
						}
						synctest.Wait()
					}
					q.check(tt.most, tt.span)
					for _, block := range blocks {
						if i := slices.IndexFunc(q.turns, func(d time.Duration) bool { return block[0] < d && d < block[1] }); i >= 0 {
							t.Errorf("a turn at %v, in the block %v", q.turns[i], block)
						}
					}
					if len(q.turns) < 20 {
						t.Errorf("only %d turns", len(q.turns))
					}
				})
			})
		}
	}
}

// A block postpones the whole line, and doesn't double the rate after it.
func TestTurnsAfterABlock(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		r, q := s.StartAlone(), newQueue(s, "1/second burst 1")
		for range 8 {
			q.arrive(r, false)
		}
		time.Sleep(time.Second / 2)
		setup.Must(t, r.Block(s.Context(), q.rule, "a", 3*time.Second))
		q.Wait()
		if got := fmt.Sprint(q.turns); got != "[0s 3.5s 4.5s 5.5s 6.5s 7.5s 8.5s 9.5s]" {
			t.Errorf("turns = %s, want [0s 3.5s 4.5s 5.5s 6.5s 7.5s 8.5s 9.5s]", got)
		}
	})
}

// After a change of the limit, the callers get their turns under the new one.
func TestTurnsAfterAChangeOfTheLimit(t *testing.T) {
	for text, span := range map[string]time.Duration{"600/minute burst 1": time.Second / 10, "30/minute burst 1": 2 * time.Second} {
		t.Run(text, func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				r, q := s.StartAlone(), newQueue(s, "60/minute burst 1") // with another period it would be another bucket
				for range 30 {
					q.arrive(r, false)
					time.Sleep(10 * time.Millisecond)
				}
				setup.Must(t, operator.Change(r.Node, q.rule, text))
				q.check(1, min(span, time.Second))
				q.turns = q.turns[2:] // the callers need a second to notice the change
				q.check(1, span)
			})
		})
	}
}

// If all callers give up, in whichever order and on whichever replicas, no queue is left, and no
// quota is lost.
func TestCancelledQueueLeavesNothing(t *testing.T) {
	sim.Long(t)
	for _, text := range []string{"1/minute burst 1", "1/minute leaky burst 100", "1/minute fixed", "1/minute sliding", "1/minute burst 1; 31/day fixed"} {
		t.Run(text, func(t *testing.T) {
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				q := newQueue(s, text)
				var cancels []context.CancelFunc
				for range 30 {
					cancels = append(cancels, q.arrive(s.Any(), false))
					time.Sleep(10 * time.Millisecond)
				}
				rand.Shuffle(len(cancels), func(i, j int) { cancels[i], cancels[j] = cancels[j], cancels[i] })
				for _, cancel := range cancels {
					cancel()
					time.Sleep(10 * time.Millisecond)
				}
				q.arrive(s.Any(), false)
				q.arrive(s.Any(), false)
				q.Wait()
				if len(q.turns) != 3 || q.turns[2] > 2*time.Minute+time.Second {
					t.Errorf("turns = %v, want 3 within 2m1s", q.turns)
				}
			})
		})
	}
}

// Close ends every kind of wait at once, and no later one begins.
func TestCloseEndsEveryWait(t *testing.T) {
	sim.Long(t)
	for _, tt := range []struct {
		rule      string
		isBlocked bool
	}{
		{"1/minute", false}, {"1/minute; policy deny", false}, {"1/minute; policy allow", false}, {"1/minute log", false},
		{"1/minute leaky burst 9", false}, {"9/minute", true}, {"1 concurrent", false}, {"1 concurrent; policy deny", false},
	} {
		t.Run(tt.rule, func(t *testing.T) {
			sim.RunReplicas(t, 2, func(s *sim.Cluster) {
				r, rule := s.Replicas[0], bucket.MustRule("provider", tt.rule)
				wait := func() (err error) {
					ctx, cancel := context.WithTimeout(s.Context(), time.Hour)
					defer cancel()
					if _, concurrent := rule.Concurrent(); concurrent {
						_, _, err = r.AcquireWait(ctx, rule, "a")
					} else {
						_, err = r.Wait(ctx, rule, "a", 1)
					}
					return err
				}
				err := wait()
				if tt.isBlocked {
					err = errors.Join(err, r.Block(s.Context(), rule, "a", time.Minute))
				}
				setup.Must(t, err)
				began, closed := time.Now(), make(chan struct{})
				time.AfterFunc(1500*time.Millisecond, func() {
					defer close(closed)
					s.Leave(r)
				})
				if err := wait(); !errors.Is(err, bucket.ErrClosed) || time.Since(began) > 1500*time.Millisecond+sim.RequestTimeout {
					t.Errorf("during Close: %v after %v", err, time.Since(began))
				}
				<-closed
				if err := wait(); !errors.Is(err, bucket.ErrClosed) {
					t.Errorf("wait() after Close = %v, want ErrClosed", err)
				}
			})
		})
	}
}

// However short a caller's deadline or wait budget is, the failure policy doesn't admit it.
func TestHurriedCallerGetsNoPolicy(t *testing.T) {
	sim.Long(t)
	for _, policy := range []string{"allow", "local share"} {
		t.Run(policy, func(t *testing.T) {
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				s.Net.SetLatency(2 * time.Millisecond)
				r, owner := s.Replicas[0], s.Replicas[1]
				rate, slots := bucket.MustRule("rate", "9/day; policy "+policy), bucket.MustRule("slots", "1 concurrent; policy "+policy)
				rateKey, slotKey := owner.KeyOf(rate, 0), owner.KeyOf(slots, 0)
				owner.MustTake(rate, rateKey, 9)
				if _, _, err := owner.AcquireWait(s.Context(), slots, slotKey); err != nil {
					t.Fatal(err)
				}
				for name, passes := range map[string]func(context.Context) bool{
					"Wait": func(ctx context.Context) bool {
						d, err := r.Wait(ctx, rate, rateKey, 1)
						return err == nil || d.Degraded
					},
					"Acquire": func(ctx context.Context) bool {
						_, d, _ := r.Acquire(ctx, slots, slotKey)
						return d.Allowed || d.Degraded
					},
					"AcquireWait": func(ctx context.Context) bool {
						_, _, err := r.AcquireWait(ctx, slots, slotKey)
						return err == nil
					},
				} {
					for _, d := range []time.Duration{1, time.Millisecond, 2 * time.Millisecond, 3 * time.Millisecond, 5 * time.Millisecond, 49 * time.Millisecond} {
						withDeadline, stop := context.WithTimeout(s.Context(), d)
						began := time.Now()
						if passes(withDeadline) || time.Since(began) > d {
							t.Errorf("%s with a deadline of %v passed, or took %v", name, d, time.Since(began))
						}
						stop()
						cancelled, cancel := context.WithCancel(s.Context())
						timer := time.AfterFunc(d, cancel)
						if passes(cancelled) {
							t.Errorf("%s passed after a cancellation at %v", name, d)
						}
						timer.Stop()
						cancel()
					}
				}
			})
		})
	}
}

// A client hangs up before its cost is known. The cost is charged all the same.
func TestCostIsChargedAfterTheContextHasEnded(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		r, rule := s.Replicas[0], bucket.MustRule("model", "10000/day fixed")
		for i, tt := range []struct {
			reserve func(context.Context, *bucket.Rule, string, int64) (bucket.Decision, error)
			cost    int64
		}{{r.Take, 3000}, {r.Take, 4}, {r.Take, 0}, {r.Wait, 3000}, {r.Wait, 0}, {r.TakeAtMost, 3000}} {
			for _, owner := range s.Replicas {
				key := owner.KeyOf(rule, i)
				ctx, cancel := context.WithTimeout(s.Context(), time.Second)
				d, err := tt.reserve(ctx, rule, key, 10)
				if i%2 == 0 {
					cancel()
				}
				<-ctx.Done()
				_, settleErr := r.Settle(ctx, d.Receipt, tt.cost)
				if left := r.Left(rule, key); err != nil || settleErr != nil || left != 10000-tt.cost {
					t.Errorf("case %d at %s: %d left; %v, %v", i, owner.Name(), left, err, settleErr)
				}
				cancel()
			}
		}
	})
}
