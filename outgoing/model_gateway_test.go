package outgoing_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/waittest"
	"github.com/shoal-dev/shoal/outgoing"
	"github.com/shoal-dev/shoal/test/sim"
)

// prompts is a kind of traffic: the percentage of the prompts that are long.
type prompts int

const shortPrompts, mixedPrompts, longPrompts prompts = 0, 10, 100

const longestAnswer = 900

// draw returns a question with a short prompt of about 200 tokens, or a long one of about 6,000.
func (p prompts) draw(r *rand.Rand) question {
	q := question{prompt: 100 + r.Int64N(200), answer: 100 + r.Int64N(longestAnswer-100)}
	if r.IntN(100) < int(p) {
		q.prompt = 4000 + r.Int64N(4000)
	}
	return q
}

func (p prompts) meanTokens() float64 { return 200 + 5800*float64(p)/100 + 500 }

// gateway is a service whose users need 40 % of the provider's scarcer limit, beside a batch.
type gateway struct {
	tokens, requests float64 // the provider's limits per minute
	algorithm        string
	prompts          prompts

	userCalls     float64 // the least length of a run; default 400
	extraAnswer   int64   // the tokens by which the jobs' answers are longer than the users'
	withoutBatch  bool
	hasFullLimits bool // the rules have all of the provider's limits, instead of 80 %
	losesLength   bool // the gateway passes bodies on without their ContentLength
	adjustUsers   func(users *outgoing.Transport)
	adjustJobs    func(users, jobs *outgoing.Transport)
}

func (g gateway) String() string {
	return fmt.Sprintf("%.0f tokens, %.0f requests, %d percent long, %s", g.tokens, g.requests, g.prompts, g.algorithm)
}

// callsPerMinute returns what the scarcer limit allows.
func (g gateway) callsPerMinute() float64 { return min(g.requests, g.tokens/g.prompts.meanTokens()) }

// raiseSlots returns the printed slots, or the calls per second times the seconds of a slow call if
// that is more.
func (g gateway) raiseSlots(printed *bucket.Rule) *bucket.Rule {
	slowCall := question{answer: longestAnswer + g.extraAnswer}.duration()
	return slotsRule(printed.Name(), max(float64(printed.Capacity()), g.callsPerMinute()*slowCall.Minutes()))
}

// transports returns the printed transports, with the numbers that the recipe says to choose.
func (g gateway) transports(node *cluster.Node, provider http.RoundTripper) (users, jobs *outgoing.Transport) {
	share := 0.8
	if g.hasFullLimits {
		share = 1
	}
	users = modelTransport(node, "large")
	users.Base = provider
	users.Rule = bucket.MustRule(users.Rule.Name(), fmt.Sprintf("%.0f/minute", share*g.tokens))
	users.Requests = bucket.MustRule(users.Requests.Name(), fmt.Sprintf("%.0f/minute burst 5", share*g.requests))
	users.Concurrent = g.raiseSlots(users.Concurrent)
	if g.adjustUsers != nil {
		g.adjustUsers(users)
	}
	jobs = batchTransport(users, g.extraAnswer)
	jobs.Concurrent = g.raiseSlots(jobs.Concurrent)
	if g.adjustJobs != nil {
		g.adjustJobs(users, jobs)
	}
	return users, jobs
}

// batchWorkers returns the size of a batch's pool by the recipe.
func batchWorkers(jobs *outgoing.Transport) int { return 2 * int(jobs.Concurrent.Capacity()) }

func slotsRule(name string, slots float64) *bucket.Rule {
	return bucket.MustRule(name, fmt.Sprintf("%.0f concurrent", math.Ceil(slots)))
}

// ask sends a question, and settles its cost.
func (g gateway) ask(ctx context.Context, transport *outgoing.Transport, q question) error {
	return settling(q.prompt+q.answer, func(ctx context.Context) error {
		// NewRequest doesn't know the length of a body that a gateway passes on.
		r, _ := http.NewRequestWithContext(ctx, "POST", "https://api.example.com", io.NopCloser(strings.NewReader("")))
		if !g.losesLength {
			r.ContentLength = 4 * q.prompt
		}
		return resultOf(transport.RoundTrip(r))
	})(context.WithValue(ctx, questionKey{}, q))
}

// gatewayResult has percentages.
type gatewayResult struct {
	served  float64 // of the users' calls
	refused float64 // of the calls that reach the provider
	used    float64 // of the provider's scarcer limit
}

func (r gatewayResult) String() string {
	return fmt.Sprintf("%.1f %% of the users are served, the provider refuses %.1f %%, %.0f %% of the limit is used", r.served, r.refused, r.used)
}

// check runs the gateway on a standalone replica, and compares the result with the worst that is
// acceptable.
func (g gateway) check(t *testing.T, worst gatewayResult) {
	sim.Run(t, func(s *sim.Cluster) {
		s.Add(s.StartAlone())
		g.checkOn(s, worst)
	})
}

func (g gateway) checkOn(s *sim.Cluster, worst gatewayResult) {
	got := g.run(s)
	s.Log(got)
	if got.served < worst.served || got.refused > worst.refused || got.used < worst.used {
		s.Errorf("want at worst: %v", worst)
	}
}

// run lets the users call at random times, on all replicas. The batch never runs out of jobs.
func (g gateway) run(s *sim.Cluster) gatewayResult {
	newMeter := providerAlgorithms[g.algorithm]
	provider := &modelProvider{waittest.Provider{Tokens: newMeter(int64(g.tokens), time.Minute), Requests: newMeter(int64(g.requests), time.Minute)}}
	var users, jobs []*outgoing.Transport
	for _, replica := range s.Replicas {
		u, j := g.transports(replica.Node, provider)
		users, jobs = append(users, u), append(jobs, j)
	}

	batch := waittest.NewBacklog(s)
	defer batch.Stop()
	workerCount := batchWorkers(jobs[0])
	if g.withoutBatch {
		workerCount = 0
	}
	for worker := range workerCount {
		random := rand.New(rand.NewPCG(2, uint64(worker)))
		batch.Start(1, func(ctx context.Context, _ int) error {
			q := g.prompts.draw(random)
			q.answer += g.extraAnswer
			if _, noTurn := errors.AsType[*outgoing.WaitError](g.ask(ctx, jobs[worker%len(jobs)], q)); noTurn {
				_ = working(time.Minute)(ctx) // all other jobs are requeued too
			}
			return nil
		})
	}

	interval := float64(time.Minute) / (0.4 * g.callsPerMinute())
	length := max(3*time.Minute, time.Duration(cmp.Or(g.userCalls, 400)*interval))
	c, calls := callers{ctx: context.WithValue(s.Context(), http.ServerContextKey, &http.Server{})}, 0
	began := time.Now()
	for random := rand.New(rand.NewPCG(1, 2)); time.Since(began) < length; calls++ {
		transport, q := users[calls%len(users)], g.prompts.draw(random)
		c.begin(func(ctx context.Context) error { return g.ask(ctx, transport, q) })
		time.Sleep(time.Duration(random.ExpFloat64() * interval))
	}
	usedTokens, _ := provider.Usage()
	accepted, refused, minutes := float64(provider.Accepted.Len()), float64(provider.Refused.Len()), time.Since(began).Minutes()
	c.running.Wait()
	return gatewayResult{
		served:  100 * float64(c.answers.Load()) / float64(calls),
		refused: 100 * refused / (refused + accepted),
		used:    100 * max(float64(usedTokens)/g.tokens, accepted/g.requests) / minutes,
	}
}
