// Package providers tests package outgoing with the real SDKs of OpenAI and GitHub, against fake
// providers, on three replicas in simulated time.
package providers

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-github/v84/github"
	"github.com/openai/openai-go/v3"
	"github.com/openai/openai-go/v3/option"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/outgoing"
	"github.com/shoal-dev/shoal/test/sim"
)

// inFlight is the longest time from a refusal to the arrival of the last request that was in
// flight: the refusal travels to a replica, the block to the owner, the last turn to another
// replica, and its request to the provider.
const inFlight = 4 * sim.Latency

// provider is an http.RoundTripper that stands for an API. During an outage it refuses all
// requests.
type provider struct {
	from, until time.Time     // the outage
	work        time.Duration // for an accepted request
	refuse      func(w http.ResponseWriter, until time.Time)
	body        string

	mu                   sync.Mutex
	accepted, refused    []time.Time
	running, mostRunning int
}

func (p *provider) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Body != nil {
		defer r.Body.Close()
	}
	time.Sleep(sim.Latency)
	w := httptest.NewRecorder()
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Date", time.Now().UTC().Format(http.TimeFormat))
	if p.admit(time.Now()) {
		time.Sleep(p.work)
		p.mu.Lock()
		p.running--
		p.mu.Unlock()
		io.WriteString(w, p.body)
	} else {
		p.refuse(w, p.until)
	}
	time.Sleep(sim.Latency)
	response := w.Result()
	response.Request = r
	return response, nil
}

func (p *provider) admit(now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now.After(p.from) && now.Before(p.until) {
		p.refused = append(p.refused, now)
		return false
	}
	p.accepted = append(p.accepted, now)
	p.running++
	p.mostRunning = max(p.mostRunning, p.running)
	return true
}

// check fails the test if a request arrived during the pause, or if two were less than an interval
// apart.
func (p *provider) check(t *testing.T, interval time.Duration) {
	t.Helper()
	if len(p.refused) == 0 || p.accepted[len(p.accepted)-1].Before(p.until) {
		t.Fatalf("the load doesn't span the outage: %d requests were refused", len(p.refused))
	}
	if late := p.refused[len(p.refused)-1].Sub(p.refused[0]); late > inFlight {
		t.Errorf("%d requests were refused, the last one %v after the pause began", len(p.refused), late)
	}
	for i := 1; i < len(p.accepted); i++ {
		if gap := p.accepted[i].Sub(p.accepted[i-1]); gap < interval-inFlight {
			t.Errorf("requests %d and %d were %v apart, want %v", i, i+1, gap, interval)
		}
	}
}

// The SDK retries by itself. The provider limits requests, tokens and parallel calls.
func TestOpenAI(t *testing.T) {
	const callers, calls, cost = 8, 5, 700 // for each replica; for each caller; for each call
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		p := &provider{
			from: time.Now().Add(3 * time.Second), until: time.Now().Add(5 * time.Second), work: 1500 * time.Millisecond,
			body: fmt.Sprintf(`{"choices": [{"message": {"content": "42"}}], "usage": {"total_tokens": %d}}`, cost),
			refuse: func(w http.ResponseWriter, until time.Time) {
				w.Header().Set("Retry-After-Ms", fmt.Sprint(time.Until(until).Milliseconds()+1))
				w.WriteHeader(http.StatusTooManyRequests)
				io.WriteString(w, `{"error": {"code": "rate_limit_exceeded"}}`)
			},
		}
		tokens := bucket.MustRule("tokens", "1000000/day fixed")
		var wg sync.WaitGroup
		for _, r := range s.Replicas {
			client := openai.NewClient(option.WithAPIKey("test"), option.WithBaseURL("https://api.example.com/v1"),
				option.WithHTTPClient(&http.Client{Transport: &outgoing.Transport{
					Limiter: r.Node, Base: p, Pause: outgoing.RetryAfter,
					Rule: tokens, Cost: func(*http.Request) int64 { return 4000 },
					Requests:   bucket.MustRule("requests", "10/second burst 1"),
					Concurrent: bucket.MustRule("calls", "12 concurrent"),
				}}))
			for range callers {
				wg.Go(func() {
					for range calls {
						ctx, settle := outgoing.WithSettle(s.Context())
						completion, err := client.Chat.Completions.New(ctx, openai.ChatCompletionNewParams{
							Model: "model", Messages: []openai.ChatCompletionMessageParamUnion{openai.UserMessage("Why?")},
						})
						if err == nil && completion.Usage.TotalTokens > 0 {
							err = settle(completion.Usage.TotalTokens)
						}
						if err != nil {
							s.Error(err)
						}
					}
				})
			}
		}
		wg.Wait()
		p.check(s.T, time.Second/10)
		if len(p.accepted) != 3*callers*calls || p.mostRunning != 12 {
			s.Errorf("%d calls were accepted, up to %d at once", len(p.accepted), p.mostRunning)
		}
		if used := tokens.Capacity() - s.Any().Left(tokens, "api.example.com"); used != 3*callers*calls*cost {
			s.Errorf("%d tokens were charged, want %d", used, 3*callers*calls*cost)
		}
	})
}

// A call that the provider always refuses is sent as often as the SDK tries, and no more.
func TestOneLayerOfRetries(t *testing.T) {
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		p := &provider{until: time.Now().Add(time.Hour), refuse: func(w http.ResponseWriter, _ time.Time) {
			w.Header().Set("Retry-After", "1")
			w.WriteHeader(http.StatusTooManyRequests)
			io.WriteString(w, `{"error": {}}`)
		}}
		transport := &outgoing.Transport{Limiter: s.Any().Node, Base: p, Rule: bucket.MustRule("requests", "10/second")}
		client := openai.NewClient(option.WithAPIKey("test"), option.WithMaxRetries(2), option.WithHTTPClient(&http.Client{Transport: transport}))
		_, err := client.Models.Get(s.Context(), "model")
		if e, ok := errors.AsType[*openai.Error](err); !ok || e.StatusCode != http.StatusTooManyRequests || len(p.refused) != 3 {
			s.Errorf("Models.Get() = %v after %d refused requests, want status 429 after 3", err, len(p.refused))
		}
	})
}

// The SDK doesn't retry. Each replica has several clients, as a GitHub App has one for each job.
func TestGitHub(t *testing.T) {
	message := func(w http.ResponseWriter, text string) {
		w.WriteHeader(http.StatusForbidden)
		json.NewEncoder(w).Encode(map[string]string{"message": text, "documentation_url": "https://docs.example.com/#secondary-rate-limits"})
	}
	for name, refuse := range map[string]func(http.ResponseWriter, time.Time){
		"primary limit": func(w http.ResponseWriter, until time.Time) {
			w.Header().Set("X-RateLimit-Remaining", "0")
			w.Header().Set("X-RateLimit-Reset", strconv.FormatInt(until.Unix()+1, 10))
			message(w, "API rate limit exceeded")
		},
		"secondary limit with a time": func(w http.ResponseWriter, _ time.Time) {
			w.Header().Set("Retry-After", "10")
			message(w, "You have exceeded a secondary rate limit")
		},
		"secondary limit without a time": func(w http.ResponseWriter, _ time.Time) {
			w.Header().Set("X-GitHub-Request-Id", "1")
			message(w, "You have exceeded a secondary rate limit")
		},
	} {
		t.Run(name, func(t *testing.T) {
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				p := &provider{from: time.Now().Add(2 * time.Second), until: time.Now().Add(12 * time.Second), refuse: refuse, body: `{"name": "shoal"}`}
				var wg sync.WaitGroup
				var heard atomic.Int64
				for _, r := range s.Replicas {
					transport := &outgoing.Transport{Limiter: r.Node, Base: p, Pause: outgoing.RetryAfter, Rule: bucket.MustRule("github", "5/second burst 1"), MaxWait: 5 * time.Minute}
					for range 30 {
						wg.Go(func() {
							_, _, err := github.NewClient(&http.Client{Transport: transport}).Repositories.Get(s.Context(), "owner", "repository")
							_, primary := errors.AsType[*github.RateLimitError](err)
							_, secondary := errors.AsType[*github.AbuseRateLimitError](err)
							if primary || secondary {
								heard.Add(1)
							} else if err != nil {
								s.Error(err)
							}
						})
					}
				}
				wg.Wait()
				p.check(s.T, time.Second/5)
				if int(heard.Load()) != len(p.refused) || len(p.accepted)+len(p.refused) != 90 {
					s.Errorf("%d accepted, %d refused, and %d callers heard of a refusal", len(p.accepted), len(p.refused), heard.Load())
				}
			})
		})
	}
}
