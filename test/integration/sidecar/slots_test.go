//go:build programs

package sidecar

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// exports stands for the work of the workers' exports. Each is a request that lasts until the
// test ends it. The test fails as soon as a customer has more than two.
type exports struct {
	env []string // of the workers

	mu      sync.Mutex
	running map[string][]export // by customer, oldest first
}

type export struct {
	pid int
	end chan struct{}
}

func startExports(t *testing.T, tier tier) *exports {
	e := &exports{running: map[string][]export{}}
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		customer, end := r.URL.Path[1:], make(chan struct{})
		pid, _ := strconv.Atoi(r.FormValue("pid"))
		e.mu.Lock()
		e.running[customer] = append(e.running[customer], export{pid, end})
		n := len(e.running[customer])
		e.mu.Unlock()
		if n > 2 {
			t.Errorf("%d exports of %s run at once, want at most 2", n, customer)
		}
		select {
		case <-end:
		case <-r.Context().Done():
		}
	}))
	t.Cleanup(server.Close)
	e.env = append(tier.balancer.env(), "WORK_URL="+server.URL)
	return e
}

// await waits until n exports of a customer are running.
func (e *exports) await(t *testing.T, customer string, n int) {
	t.Helper()
	program.AwaitTrue(t, fmt.Sprint(n, " running exports of ", customer), func() bool {
		e.mu.Lock()
		defer e.mu.Unlock()
		return len(e.running[customer]) >= n
	})
}

// endOldest lets a customer's oldest export finish.
func (e *exports) endOldest(customer string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	close(e.running[customer][0].end)
	e.running[customer] = e.running[customer][1:]
}

// finish lets the n running or waiting exports of a customer finish, and checks that they use both
// slots.
func (e *exports) finish(t *testing.T, customer string, n int) {
	t.Helper()
	for ; n > 0; n-- {
		e.await(t, customer, min(n, 2))
		e.endOldest(customer)
	}
}

// forget stops counting the exports of a worker that was killed or frozen.
func (e *exports) forget(customer string, w *worker) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.running[customer] = slices.DeleteFunc(e.running[customer], func(x export) bool { return x.pid == w.pid })
}

// acquire takes a slot for an hour if one is free, and returns 200 or 429.
func (s *sidecar) acquire(t *testing.T, customer string) (status int) {
	t.Helper()
	body := fmt.Sprintf(`{"rule": "exports", "key": %q, "ttl": 3600}`, customer)
	program.AwaitTrue(t, "a decision about a slot", func() bool {
		status = do(t, "POST", "http://"+s.api+"/acquire", body, "Content-Type", "application/json")
		return status == http.StatusOK || status == http.StatusTooManyRequests
	})
	return status
}

// checkFreeSlots checks the number of a customer's free slots, by taking them.
func (s *sidecar) checkFreeSlots(t *testing.T, customer string, want int) {
	t.Helper()
	free := 0
	for free <= want && s.acquire(t, customer) == http.StatusOK {
		free++
	}
	if free != want {
		t.Errorf("%s has %d free slots, want %d", customer, free, want)
	}
}

func TestSlotsOfClients(t *testing.T) {
	t.Parallel()
	tier := startTier(t)
	inEachLanguage(t, func(t *testing.T, l language) {
		e := startExports(t, tier)

		t.Run("six exports", func(t *testing.T) {
			customer := "six-" + l.name
			workers := []*worker{l.startWorker(t, e.env...), l.startWorker(t, e.env...)}
			for i := range 6 {
				workers[i%2].run(t, "export", customer)
			}
			e.await(t, customer, 2)
			tier.balancer.checkFreeSlots(t, customer, 0)
			e.finish(t, customer, 6)
			for _, w := range workers {
				w.finish(t)
			}
			tier.balancer.checkFreeSlots(t, customer, 2)
		})

		// The survivor's slots are older than the victims', so only renewals keep them.
		t.Run("killed and frozen clients", func(t *testing.T) {
			signals := map[string]os.Signal{"killed-" + l.name: syscall.SIGKILL, "frozen-" + l.name: syscall.SIGSTOP}
			survivor, victims := l.startWorker(t, e.env...), map[string]*worker{}
			for customer := range signals {
				survivor.run(t, "export", customer)
				e.await(t, customer, 1)
				victims[customer] = l.startWorker(t, e.env...)
				victims[customer].run(t, "export", customer)
				e.await(t, customer, 2)
			}
			began := time.Now()
			for customer, signal := range signals {
				victims[customer].Signal(signal)
				e.forget(customer, victims[customer])
				survivor.run(t, "export", customer)
				survivor.run(t, "export", customer)
			}
			for customer := range signals {
				e.await(t, customer, 2)
				t.Logf("%s: the next export started within %v", customer, time.Since(began).Round(100*time.Millisecond))
				tier.balancer.checkFreeSlots(t, customer, 0)
			}
			for customer := range signals {
				e.finish(t, customer, 3)
			}
			survivor.finish(t)
		})
	})
}

// Each customer has two running exports and a waiting one, which must not start. With that many
// customers, each sidecar owns some.
func TestSlotsOutliveSidecars(t *testing.T) {
	t.Parallel()
	tier := startTier(t)
	e := startExports(t, tier)
	var workers []*worker
	var customers []string
	for _, l := range languages {
		w := l.startWorker(t, e.env...)
		for i := range 12 {
			customer := fmt.Sprint(l.name, "-", i)
			for range 3 {
				w.run(t, "export", customer)
			}
			customers = append(customers, customer)
		}
		workers = append(workers, w)
	}
	for _, customer := range customers {
		e.await(t, customer, 2)
	}
	checkHeld := func(s *sidecar) {
		t.Helper()
		for _, customer := range customers {
			s.checkFreeSlots(t, customer, 0)
		}
	}

	for _, s := range tier.sidecars {
		setup.Must(t, s.stop(syscall.SIGTERM))
		s.start()
		awaitCluster(t, tier.sidecars)
		checkHeld(s)
	}

	_ = tier.sidecars[0].stop(syscall.SIGKILL) // reports the signal
	survivors := tier.sidecars[1:]
	awaitCluster(t, survivors)
	checkHeld(survivors[0])

	// A waiter that was in line at the dead sidecar may have been granted a slot, which then idles
	// for its ttl. Ending all first exports together lets those times overlap.
	began := time.Now()
	for _, customer := range customers {
		e.endOldest(customer)
	}
	for _, customer := range customers {
		e.finish(t, customer, 2)
	}
	t.Logf("the waiting exports started within %v", time.Since(began).Round(100*time.Millisecond))
	for _, w := range workers {
		w.finish(t)
	}
}

// A waiter that has hung up must leave the line, or it would get a slot that nobody releases.
func TestBalancerPassesAHangUpOn(t *testing.T) {
	t.Parallel()
	var waiting atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/acquire" {
			waiting.Add(1)
			<-r.Context().Done()
			waiting.Add(-1)
		}
	}))
	t.Cleanup(server.Close)
	mock := &sidecar{api: server.Listener.Addr().String(), operations: server.Listener.Addr().String()}
	// A timeout would end the call too.
	balancer := startBalancer(t, []*sidecar{mock, mock, mock}, " 40s", " 1h")

	conn, err := net.Dial("tcp", balancer.api)
	setup.Must(t, err)
	fmt.Fprint(conn, "POST /acquire HTTP/1.1\r\nHost: shoal\r\nContent-Length: 0\r\n\r\n")
	program.AwaitTrue(t, "the waiter", func() bool { return waiting.Load() == 1 })
	setup.Must(t, conn.Close())
	program.AwaitTrue(t, "the waiter to leave", func() bool { return waiting.Load() == 0 })
}
