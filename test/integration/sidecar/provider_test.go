//go:build programs

package sidecar

import (
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/operator"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

const (
	providerRate    = 20 // calls in any second
	providerSlots   = 5
	providerLatency = 100 * time.Millisecond
	// ruleInterval is the time between two turns under the rule "provider".
	ruleInterval = time.Second / 19
)

// provider is a mock that refuses the calls that exceed its limits.
type provider struct {
	url        string
	bannedCall int // the number of the call that starts a ban, or 0

	mu       sync.Mutex
	arrivals []time.Time // of all calls
	accepted []time.Time
	running  int
	peak     int // of running, which includes refused calls
	banEnd   time.Time
	hits     int // calls during the ban
}

func startProvider(t *testing.T, bannedCall int) *provider {
	p := &provider{bannedCall: bannedCall}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if pause := p.enter(); pause > 0 {
			w.Header().Set("Retry-After", fmt.Sprint(math.Ceil(pause.Seconds())))
			w.WriteHeader(http.StatusTooManyRequests)
		} else {
			time.Sleep(providerLatency)
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		p.running--
	}))
	t.Cleanup(server.Close)
	p.url = server.URL
	return p
}

// enter records a call, and returns the pause that its refusal asks for, or 0.
func (p *provider) enter() (pause time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	p.arrivals = append(p.arrivals, now)
	p.running++
	p.peak = max(p.peak, p.running)
	if len(p.arrivals) == p.bannedCall {
		p.banEnd = now.Add(3 * time.Second)
	}
	switch n := len(p.accepted); {
	case now.Before(p.banEnd):
		p.hits++
		return p.banEnd.Sub(now)
	case p.running > providerSlots, n >= providerRate && now.Sub(p.accepted[n-providerRate]) < time.Second:
		return time.Second
	}
	p.accepted = append(p.accepted, now)
	return 0
}

// runBacklog gives jobs to three workers at once, and checks what holds on any machine. Refusals
// depend on how evenly the calls arrive, so it only logs them.
func (p *provider) runBacklog(t *testing.T, l language, tier tier, jobs int) {
	t.Helper()
	var workers []*worker
	for range 3 {
		workers = append(workers, l.startWorker(t, tier.balancer.env()...))
	}
	began, account := time.Now(), t.Name()
	for i := range jobs {
		workers[i%len(workers)].run(t, "call", account, p.url)
	}
	for _, w := range workers {
		w.finish(t)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.accepted) != jobs || p.peak > providerSlots {
		t.Fatalf("the provider served %d calls, and got %d at once, want %d and at most %d", len(p.accepted), p.peak, jobs, providerSlots)
	}
	for i, arrival := range p.arrivals {
		if got, want := arrival.Sub(began), time.Duration(i)*ruleInterval; got < want {
			t.Fatalf("call %d arrived after %v, want at least %v", i+1, got, want)
		}
	}
	took := p.accepted[jobs-1].Add(providerLatency).Sub(began)
	t.Logf("%d jobs took %v (%v until the first call; %v at the provider's rate), and %d calls were refused",
		jobs, took.Round(10*time.Millisecond), p.arrivals[0].Sub(began).Round(10*time.Millisecond),
		time.Duration(jobs)*time.Second/providerRate, len(p.arrivals)-jobs)
}

func TestJobsKeepToAProvider(t *testing.T) {
	t.Parallel()
	tier := startTier(t)
	backlog := func(name string) {
		t.Run(name, func(t *testing.T) {
			inEachLanguage(t, func(t *testing.T, l language) {
				startProvider(t, 0).runBacklog(t, l, tier, 180)
			})
		})
	}
	backlog("backlog")

	t.Run("a 429 pauses all workers", func(t *testing.T) {
		inEachLanguage(t, func(t *testing.T, l language) {
			p := startProvider(t, 10)
			p.runBacklog(t, l, tier, 30)
			// A refused worker blocks the key before it frees its slot, so each slot lets at most
			// one call into the ban.
			t.Logf("%d calls hit the ban", p.hits)
			if p.hits < 1 || p.hits > providerSlots {
				t.Errorf("%d calls hit the ban, want 1 to %d", p.hits, providerSlots)
			}
		})
	})

	operators := startNode(t, "127.0.0.1:0", tier.sidecars[0].gossip)
	program.AwaitTrue(t, "four members", func() bool { return operators.Ready() && len(operators.Status().Members) == 4 })
	setup.Must(t, operator.Change(operators, nil, "mode off"))
	for _, s := range tier.sidecars {
		program.AwaitTrue(t, "the kill switch at "+s.api, func() bool { return s.take(t, "provider", "probe", 0).Free })
	}
	backlog("kill switch")
}
