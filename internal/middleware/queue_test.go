package middleware

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/backchannel"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// good and bad return logins of a user that take a second.
func good(user string) call { return call{user: user, duration: time.Second} }
func bad(user string) call  { return call{user: user, duration: time.Second, status: wrong} }

// logins allows five failed logins for each user.
func logins() limit { return newLimit("login", "5/hour", by(byUser), only(wrong)) }

// 30 calls run at once, under a limit of 10 that charges by the response.
func TestParallelCallsByStatus(t *testing.T) {
	for name, x := range map[string]struct {
		status int
		opts   []option
		served int
		left   int64
	}{
		"all succeed":             {ok, []option{only(wrong)}, 30, 10},
		"all fail":                {wrong, []option{only(wrong)}, 10, 0},
		"look first, all succeed": {ok, []option{only(wrong), peekFirst}, 30, 10},
		"look first, all fail":    {wrong, []option{only(wrong), peekFirst}, 30, 0},
		"look first, a cost of 0": {ok, []option{costAfter(0), peekFirst}, 30, 10},
		"CostAfter has no queue":  {ok, []option{costAfter(0)}, 10, 10},
	} {
		simulate(t, name, func(s *service) {
			api := newLimit("api", "10/minute fixed", x.opts...)
			if got := atOnce(30, s.wrap(respond, api), call{status: x.status, duration: 20 * time.Millisecond}); got[x.status] != x.served {
				s.t.Errorf("atOnce(30) = %v, want %d with status %d", got, x.served, x.status)
			}
			s.wantLeft(api, "everybody", x.left)
		})
	}
}

func TestOnlyLimitsByStatusHaveALedger(t *testing.T) {
	s := newService(t)
	for l, left := range map[*limit]int64{new(newLimit("status", "5/day", only(wrong))): 4, new(newLimit("after", "5/day", costAfter(1))): 5} {
		s.want(s.wrap(respond, *l), call{status: wrong}, wrong)
		s.wantLeft(*l, backchannel.SpentKey("everybody"), left)
	}
}

// peeking is a limiter that counts its calls of Peek.
type peeking struct {
	bucket.Limiter
	peeks int
}

func (l *peeking) Peek(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (bucket.Decision, error) {
	l.peeks++
	return l.Limiter.Peek(ctx, rule, key, tokens)
}

// Only a call that has run for long corrects the spent bucket, which costs a further message.
func TestQuickCallsDontReadTheLedger(t *testing.T) {
	for duration, want := range map[time.Duration]int{time.Second: 0, assumeSpentDelay: 1} {
		simulate(t, duration.String(), func(s *service) {
			l := &peeking{Limiter: s.node}
			s.unwrapped = l
			s.want(s.wrap(respond, logins()), call{user: "v", duration: duration}, ok)
			if l.peeks != want {
				s.t.Errorf("%d calls of Peek, want %d", l.peeks, want)
			}
		})
	}
}

// A denied call waits for the responses to others, which may bring tokens back, for 5 seconds at
// most.
func TestDeniedCallsWaitForResponses(t *testing.T) {
	for name, x := range map[string]struct {
		first   call
		timeout time.Duration // of the second call
		status  int
		waited  time.Duration
	}{
		"a success":           {call{duration: 95 * time.Millisecond}, time.Hour, ok, 100 * time.Millisecond},
		"a failure":           {call{duration: 95 * time.Millisecond, status: wrong}, time.Hour, denied, 100 * time.Millisecond},
		"a slow success":      {call{duration: time.Minute}, time.Hour, denied, 5 * time.Second},
		"the client gives up": {call{duration: time.Minute}, 200 * time.Millisecond, denied, 200 * time.Millisecond},
		"no call is running":  {call{status: wrong}, time.Hour, denied, 0},
	} {
		simulate(t, name, func(s *service) {
			h, start := s.wrap(respond, newLimit("login", "1/hour", only(wrong))), time.Now()
			var first sync.WaitGroup
			first.Go(func() { h(x.first) })
			synctest.Wait()
			s.want(h, s.within(x.timeout), x.status)
			if waited := time.Since(start); waited != x.waited {
				s.t.Errorf("waited %v, want %v", waited, x.waited)
			}
			first.Wait()
		})
	}
}

// However many clients guess at once, and wait for each other, the number of guesses is exact.
func TestWaitingGuessesAreCounted(t *testing.T) {
	simulate(t, "two users at one address", func(s *service) {
		h := s.wrap(respond, newLimit("user", "3/hour", by(byUser), only(wrong)), newLimit("address", "5/hour", only(wrong)))
		var guesses atomic.Int64
		var all sync.WaitGroup
		for i := range 300 {
			all.Go(func() {
				if h(call{user: fmt.Sprint(i % 2), status: []int{ok, ok, wrong}[i%3], duration: 10 * time.Millisecond}) == wrong {
					guesses.Add(1)
				}
			})
		}
		all.Wait()
		if guesses.Load() != 5 {
			s.t.Errorf("%d guesses were served, want 5", guesses.Load())
		}
	})
}

// A block ends the wait of a call, whenever it begins, and leaves no trace.
func TestBlockedKeyDoesNotQueue(t *testing.T) {
	for _, after := range []time.Duration{0, 100 * time.Millisecond} {
		simulate(t, after.String(), func(s *service) {
			h, start := s.wrap(respond, logins()), time.Now()
			go s.wantAll(5, h, good("v"), ok)
			synctest.Wait()
			time.AfterFunc(after, func() {
				if err := s.node.Block(s.t.Context(), logins().Rule, "v", time.Minute); err != nil {
					s.t.Error(err)
				}
			})
			synctest.Wait()
			s.wantAll(3, h, good("v"), denied)
			if waited := time.Since(start); waited > after+50*time.Millisecond {
				s.t.Errorf("denied after %v, want at most 50ms more than %v", waited, after)
			}
			time.Sleep(2 * time.Minute)
			s.wantAll(12, h, good("v"), ok)
		})
	}
}

func TestGoodLoginsQueueAfterReset(t *testing.T) {
	simulate(t, "one user", func(s *service) {
		h := s.wrap(respond, logins())
		s.wantAll(5, h, bad("v"), wrong)
		s.want(h, good("v"), denied)
		setup.Must(s.t, s.node.Reset(s.t.Context(), logins().Rule, "v"))
		s.wantAll(12, h, good("v"), ok)
	})
}

// Keys that look like the keys of spent buckets share nothing with other keys, or with each other.
func TestNoKeyNamesALedger(t *testing.T) {
	simulate(t, "five users", func(s *service) {
		const prefix = "\x00ledger\x00"
		h := s.wrap(respond, logins())
		for _, user := range []string{prefix + "v", prefix + "of v", prefix + prefix + "v", prefix + prefix + "of v", prefix} {
			s.wantAll(12, h, good(user), ok)
			s.wantAll(5, h, bad(user), wrong)
			s.want(h, good(user), denied)
			s.wantAll(12, h, good("v"), ok)
		}
	})
}

// If other routes have spent the tokens, one call waits in vain, and later ones don't.
func TestQueueLearnsOfSpentTokens(t *testing.T) {
	for _, text := range []string{"2/hour", "2/hour log"} {
		simulate(t, text, func(s *service) {
			start := time.Now()
			s.want(s.wrap(respond, newLimit("login", text)), call{}, ok, ok)
			s.want(s.wrap(respond, newLimit("login", text, only(wrong))), call{}, denied, denied, denied)
			if waited := time.Since(start); waited != 5*time.Second {
				s.t.Errorf("three calls waited %v, want 5s", waited)
			}
		})
	}
}

// Good logins that were too slow or too many for the queue don't keep later good logins from
// queueing.
func TestQueueRecoversFromAWaitInVain(t *testing.T) {
	for _, text := range []string{"5/day", "5/day fixed", "5/day log", "5/day sliding"} {
		for _, x := range []struct {
			logins   int
			duration time.Duration
		}{{6, time.Minute}, {6, 5100 * time.Millisecond}, {12, 3 * time.Second}, {100, 2400 * time.Millisecond}, {100, 333 * time.Millisecond}} {
			simulate(t, fmt.Sprintf("%s/%d logins of %v", text, x.logins, x.duration), func(s *service) {
				h := s.wrap(respond, newLimit("login", text, only(wrong)))
				var all sync.WaitGroup
				for range x.logins {
					all.Go(func() { h(call{duration: x.duration}) })
					time.Sleep(time.Millisecond)
				}
				all.Wait()
				s.wantAll(12, h, good("v"), ok)
				s.wantAll(3, h, bad("v"), wrong)
				s.wantAll(3, h, good("v"), ok)
			})
		}
	}
}

// A call holds no slot while it queues, even if it goes on from one limit's queue to another's.
func TestQueuedCallHoldsNoSlot(t *testing.T) {
	simulate(t, "two queues", func(s *service) {
		slots := newLimit("slots", "9 concurrent")
		h := s.wrap(respond, slots, newLimit("user", "1/hour fixed", by(byUser), only(wrong)), newLimit("address", "1/hour fixed", by(byAddress), only(wrong)))
		var all sync.WaitGroup
		for _, c := range []call{{user: "ann", address: "home", duration: time.Second}, {user: "bob", address: "office", duration: 2 * time.Second}, {user: "ann", address: "office"}} {
			all.Go(func() { s.want(h, c, ok) })
			synctest.Wait()
		}
		for _, free := range []int64{7, 8} {
			time.Sleep(700 * time.Millisecond)
			s.wantLeft(slots, "everybody", free)
		}
		all.Wait()
	})
}

// A call that gives up behind others in the queue is denied.
func TestQueueAdmitsNobodyByTimeout(t *testing.T) {
	simulate(t, "the second in the queue", func(s *service) {
		h := s.wrap(respond, newLimit("login", "5/hour", only(wrong)))
		var all sync.WaitGroup
		all.Go(func() { s.wantAll(5, h, bad("v"), wrong) })
		synctest.Wait()
		all.Go(func() { s.want(h, bad("v"), denied) })
		synctest.Wait()
		s.want(h, s.within(100*time.Millisecond), denied)
		all.Wait()
	})
}

// Requests leave a queue in their order, or when they give up. An empty queue takes no memory,
// because clients choose the keys.
func TestQueues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var qs queues
		var order []int
		var all sync.WaitGroup
		for i, timeout := range []time.Duration{time.Hour, time.Hour, time.Second, time.Hour} {
			all.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				if leave, ok := qs.enter(ctx, queueKey{"login", "ann"}); ok {
					order = append(order, i)
					time.Sleep(time.Minute)
					leave()
				}
			})
			synctest.Wait()
		}
		all.Wait()
		if !slices.Equal(order, []int{0, 1, 3}) || len(qs.byKey) > 0 {
			t.Errorf("the order is %v, and %d queues are left; want [0 1 3] and none", order, len(qs.byKey))
		}
	})
}

func TestQueuesAreBounded(t *testing.T) {
	var qs queues
	var leave func()
	for i := range maxQueued {
		leave, _ = qs.enter(t.Context(), queueKey{"login", fmt.Sprint(i)})
	}
	if _, ok := qs.enter(t.Context(), queueKey{"login", "ann"}); ok || len(qs.byKey) != maxQueued {
		t.Errorf("with %d queues, enter() = %t; want %d queues and false", len(qs.byKey), ok, maxQueued)
	}
	leave()
	if _, ok := qs.enter(t.Context(), queueKey{"login", "bob"}); !ok {
		t.Error("a free place isn't used")
	}
}

func TestOneKeyLeavesRoomInTheQueues(t *testing.T) {
	var qs queues
	for qs.addLength(queueKey{"login", "eve"}, 1) != nil {
	}
	if qs.total != maxQueued/2 || qs.addLength(queueKey{"login", "ann"}, 1) == nil {
		t.Errorf("one key queued %d requests, want %d and room for another key", qs.total, maxQueued/2)
	}
}
