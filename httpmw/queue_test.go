package httpmw_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/httpmw"
)

// logins allows five failed logins for each user. A login takes a second.
type logins struct {
	node    *cluster.Node
	rule    *bucket.Rule
	handler http.Handler
}

func newLogins(t *testing.T) logins {
	node, rule := newNode(t), bucket.MustRule("login", "5/hour")
	user := httpmw.KeyFunc(func(r *http.Request) (string, error) { return r.FormValue("user"), nil })
	slow := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(time.Second)
		login(w, r)
	})
	return logins{node, rule, httpmw.New(node, user).Rule(rule, httpmw.OnlyStatus(401)).Wrap(slow)}
}

// want sends n logins in parallel, and compares their statuses.
func (l logins) want(t *testing.T, n int, user, password string, status int) {
	var all sync.WaitGroup
	for range n {
		all.Go(func() {
			if w := send(l.handler, "GET", "/?user="+url.QueryEscape(user), "Password", password); w.Code != status {
				t.Errorf("user %q, password %q: got %d, want %d", user, password, w.Code, status)
			}
		})
	}
	all.Wait()
}

func (l logins) block(t *testing.T, user string, d time.Duration) {
	if err := l.node.Block(t.Context(), l.rule, user, d); err != nil {
		t.Error(err)
	}
}

// A block ends the wait of a request, whenever it begins, and leaves no trace.
func TestBlockedKeyDoesNotQueue(t *testing.T) {
	for _, after := range []time.Duration{0, 100 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			l, start := newLogins(t), time.Now()
			go l.want(t, 5, "v", "right", 200)
			synctest.Wait()
			time.AfterFunc(after, func() { l.block(t, "v", time.Minute) })
			synctest.Wait()
			l.want(t, 3, "v", "right", 429)
			if waited := time.Since(start); waited > after+50*time.Millisecond {
				t.Errorf("blocked after %v, denied after %v", after, waited)
			}
			time.Sleep(2 * time.Minute)
			l.want(t, 12, "v", "right", 200)
		})
	}
}

func TestGoodLoginsQueueAfterReset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLogins(t)
		l.want(t, 5, "v", "wrong", 401)
		l.want(t, 1, "v", "right", 429)
		if err := l.node.Reset(t.Context(), l.rule, "v"); err != nil {
			t.Fatal(err)
		}
		l.want(t, 12, "v", "right", 200)
	})
}

// Keys that look like the keys of ledgers share nothing with other keys, or with each other.
func TestNoKeyNamesALedger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const prefix = "\x00ledger\x00"
		l := newLogins(t)
		for _, user := range []string{prefix + "v", prefix + "of v", prefix + prefix + "v", prefix + prefix + "of v", prefix} {
			l.want(t, 12, user, "right", 200)
			l.want(t, 5, user, "wrong", 401)
			l.want(t, 1, user, "right", 429)
			l.want(t, 12, "v", "right", 200)
		}
	})
}

// Good logins that were too slow or too many for the queue don't keep later good logins from queueing.
func TestQueueRecoversFromAWaitInVain(t *testing.T) {
	for _, text := range []string{"5/day", "5/day fixed", "5/day log", "5/day sliding"} {
		for _, c := range []struct {
			logins   int
			duration time.Duration
		}{{6, time.Minute}, {6, 5100 * time.Millisecond}, {12, 3 * time.Second}, {100, 2400 * time.Millisecond}, {100, 333 * time.Millisecond}} {
			t.Run(fmt.Sprintf("%s/%d logins of %v", text, c.logins, c.duration), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					duration := c.duration
					slow := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
						time.Sleep(duration)
						login(w, r)
					})
					l := logins{handler: httpmw.New(newNode(t), everybody).Limit("login", text, httpmw.OnlyStatus(401)).Wrap(slow)}
					var all sync.WaitGroup
					for range c.logins {
						all.Go(func() { send(l.handler, "GET", "/", "Password", "right") })
						time.Sleep(time.Millisecond)
					}
					all.Wait()
					duration = time.Second
					l.want(t, 12, "v", "right", 200)
					l.want(t, 3, "v", "wrong", 401)
					l.want(t, 3, "v", "right", 200)
				})
			})
		}
	}
}

// A request holds no slot while it queues, also if it goes on from one limit's queue to another's.
func TestQueuedRequestHoldsNoSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node, slots := newNode(t), bucket.MustRule("slots", "9 concurrent")
		h := httpmw.New(node, everybody).Rule(slots).
			Limit("user", "1/hour fixed", userKey, httpmw.OnlyStatus(401)).
			Limit("address", "1/hour fixed", addressKey, httpmw.OnlyStatus(401)).
			Wrap(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				duration, _ := time.ParseDuration(r.Header.Get("Duration"))
				time.Sleep(duration)
				w.WriteHeader(http.StatusOK)
			}))
		var all sync.WaitGroup
		for _, r := range []struct{ user, address, duration string }{{"ann", "home", "1s"}, {"bob", "office", "2s"}, {"ann", "office", "0s"}} {
			all.Go(func() {
				if w := send(h, "GET", "/", "X-User", r.user, "X-Address", r.address, "Duration", r.duration); w.Code != 200 {
					t.Errorf("%+v: got %d", r, w.Code)
				}
			})
			synctest.Wait()
		}
		for _, want := range []int64{7, 8} {
			time.Sleep(700 * time.Millisecond)
			if free := freeSlots(t, node, slots, "everybody"); free != want {
				t.Errorf("%d slots are free, want %d", free, want)
			}
		}
		all.Wait()
	})
}

// A request that is still in the queue after its longest wait is denied.
func TestQueueAdmitsNobodyByTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLogins(t)
		var all sync.WaitGroup
		all.Go(func() { l.want(t, 5, "v", "wrong", 401) })
		synctest.Wait()
		all.Go(func() { l.want(t, 1, "v", "wrong", 429) }) // the first in the queue
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		w := httptest.NewRecorder()
		l.handler.ServeHTTP(w, httptest.NewRequestWithContext(ctx, "GET", "/?user=v", nil))
		if w.Code != http.StatusTooManyRequests {
			t.Errorf("got %d", w.Code)
		}
		all.Wait()
	})
}
