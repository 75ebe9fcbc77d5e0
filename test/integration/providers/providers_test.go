// Package providers tests package outgoing with the real SDKs of OpenAI and GitHub, against fake
// providers, on three replicas in simulated time.
package providers

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-github/v84/github"
	"github.com/openai/openai-go/v3"
	"github.com/openai/openai-go/v3/option"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/waittest"
	"github.com/shoal-dev/shoal/outgoing"
	"github.com/shoal-dev/shoal/test/sim"
)

// inFlight is the longest time from a refusal to the arrival of the last request that was in
// flight: the refusal travels to a replica, the block to the owner, the last turn to another
// replica, and its request to the provider.
const inFlight = 4 * sim.Latency

// checkPace fails the test if a request arrived during the pause, or if two were less than an interval
// apart.
func checkPace(t *testing.T, p *waittest.Provider, interval time.Duration) {
	t.Helper()
	accepted, refused := p.Accepted.Calls(), p.Refused.Calls()
	if len(refused) == 0 || accepted[len(accepted)-1].Time.Before(p.BanUntil) {
		t.Fatalf("the load doesn't span the ban: %d requests were refused", len(refused))
	}
	if late := refused[len(refused)-1].Time.Sub(refused[0].Time); late > inFlight {
		t.Errorf("%d requests were refused, the last one %v after the pause began", len(refused), late)
	}
	if most := p.Accepted.MostWithin(interval - inFlight); most > 1 {
		t.Errorf("%d requests came within %v, want 1", most, interval)
	}
}

// The SDK retries by itself. The provider limits requests, tokens and parallel calls.
func TestOpenAI(t *testing.T) {
	const callers, calls, cost = 8, 5, 700 // for each replica; for each caller; for each call
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		p := &waittest.Provider{
			Latency: sim.Latency, BanFrom: time.Now().Add(3 * time.Second), BanUntil: time.Now().Add(5 * time.Second), Work: 1500 * time.Millisecond,
			Body: fmt.Sprintf(`{"choices": [{"message": {"content": "42"}}], "usage": {"total_tokens": %d}}`, cost),
			Refuse: func(w http.ResponseWriter, until time.Time) {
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
		checkPace(s.T, p, time.Second/10)
		if _, mostRunning := p.Usage(); p.Accepted.Len() != 3*callers*calls || mostRunning != 12 {
			s.Errorf("%d calls were accepted, up to %d at once", p.Accepted.Len(), mostRunning)
		}
		if used := tokens.Capacity() - s.Any().Left(tokens, "api.example.com"); used != 3*callers*calls*cost {
			s.Errorf("%d tokens were charged, want %d", used, 3*callers*calls*cost)
		}
	})
}

// A call that the provider always refuses is sent as often as the SDK tries, and no more.
func TestOneLayerOfRetries(t *testing.T) {
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		p := &waittest.Provider{Latency: sim.Latency, BanUntil: time.Now().Add(time.Hour), Refuse: func(w http.ResponseWriter, _ time.Time) {
			w.Header().Set("Retry-After", "1")
			w.WriteHeader(http.StatusTooManyRequests)
			io.WriteString(w, `{"error": {}}`)
		}}
		transport := &outgoing.Transport{Limiter: s.Any().Node, Base: p, Rule: bucket.MustRule("requests", "10/second")}
		client := openai.NewClient(option.WithAPIKey("test"), option.WithMaxRetries(2), option.WithHTTPClient(&http.Client{Transport: transport}))
		_, err := client.Models.Get(s.Context(), "model")
		if e, ok := errors.AsType[*openai.Error](err); !ok || e.StatusCode != http.StatusTooManyRequests || p.Refused.Len() != 3 {
			s.Errorf("Models.Get() = %v after %d refused requests, want status 429 after 3", err, p.Refused.Len())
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
				p := &waittest.Provider{Latency: sim.Latency, BanFrom: time.Now().Add(2 * time.Second), BanUntil: time.Now().Add(12 * time.Second), Refuse: refuse, Body: `{"name": "shoal"}`}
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
				checkPace(s.T, p, time.Second/5)
				if int(heard.Load()) != p.Refused.Len() || p.Accepted.Len()+p.Refused.Len() != 90 {
					s.Errorf("%d accepted, %d refused, and %d callers heard of a refusal", p.Accepted.Len(), p.Refused.Len(), heard.Load())
				}
			})
		})
	}
}
