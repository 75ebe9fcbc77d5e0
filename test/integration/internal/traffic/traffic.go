// Package traffic sends requests to the demo's replicas, and judges the answers by the table of
// promises.
package traffic

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/loadtest"
	"github.com/shoal-dev/shoal/internal/testutil/promise"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
	"github.com/shoal-dev/shoal/test/processes/judge"
)

const (
	keys = 100
	rate = 100 // requests per second
	// maxRunning lowers the rate on a machine that can't keep up. Otherwise requests pile up until
	// they time out.
	maxRunning = 20
	// limit gives no token back during a test, so each forgotten charge shows.
	limit = "3/day"
	// maxReplicas is the size of the largest cluster in these tests.
	maxReplicas = 6
)

// Client opens a connection for each request, so that a Service of Kubernetes spreads the requests.
func Client() *http.Client {
	return &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
}

// Decision is a part of the answer of /try.
type Decision struct{ Allowed, Degraded bool }

// Try takes a token at the replica or load balancer with the URL base.
func Try(base, limit, key string) (d Decision, err error) {
	err = GetJSON(base+"/try?"+url.Values{"limit": {limit}, "key": {key}}.Encode(), &d)
	return d, err
}

// Members returns the number of members that the replica with the URL base knows.
func Members(base string) (int, error) {
	var view struct{ Members []struct{} }
	err := GetJSON(base+"/cluster", &view)
	return len(view.Members), err
}

// GetJSON decodes the answer to a request. The status must be 200 or 429.
func GetJSON(url string, answer any) error {
	response, err := Client().Get(url)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK && response.StatusCode != http.StatusTooManyRequests {
		return fmt.Errorf("%s: %s", url, response.Status)
	}
	return json.NewDecoder(response.Body).Decode(answer)
}

// Traffic is the history of some keys that belong to one test.
type Traffic struct {
	t     *testing.T
	base  string
	name  string // of the keys
	began time.Time

	mu       sync.Mutex
	run      judge.Run
	failures []string // the time and the error of each failed request
}

// Exhaust uses up all tokens of some new keys, through the load balancer with the URL base.
func Exhaust(t *testing.T, base string) *Traffic {
	t.Helper()
	tr := &Traffic{t: t, base: base, name: rand.Text(), began: time.Now()}
	tr.run = judge.Run{Limits: slices.Repeat(bucket.MustRule("try", limit).Limits(), keys), Replicas: maxReplicas}
	tr.askUntilDenied()
	time.Sleep(10 * promise.CopyDelay) // a crash may forget nothing of these charges
	return tr
}

// During sends requests while an event happens. The event returns when the replicas have settled.
func (tr *Traffic) During(s promise.Situation, event func()) {
	ctx, cancel := context.WithCancel(tr.t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	running := make(chan struct{}, maxRunning)
	wg.Go(func() {
		loadtest.Run(ctx, loadtest.Plan{Rate: rate, Duration: loadtest.MaxDuration}, func(i int64, _ time.Time) {
			select {
			case running <- struct{}{}:
				tr.ask(int(i % keys))
				<-running
			default:
			}
		})
	})
	from := time.Since(tr.began)
	event()
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.run.Faults = append(tr.run.Faults, judge.Fault{Situation: s, Span: judge.Span{From: from, To: time.Since(tr.began)}})
}

// Judge asks the owner of each key once more, and then judges all requests. A request may fail only
// if a replica has crashed.
func (tr *Traffic) Judge() {
	tr.t.Helper()
	tr.askUntilDenied()
	// The containers share the machine with their daemons, and can't tell when they wait for the
	// CPU. So the whole test counts as one starvation. That excuses no decision of an owner.
	tr.run.Stalls = []judge.Span{{To: time.Since(tr.began)}}
	v := tr.run.Judge()
	tr.t.Logf("%d requests, %d degraded, %d failed; %d over, %d early", v.Requests, v.Degraded, v.Failed, v.Over, v.Early)
	for _, text := range v.Violations[:min(len(v.Violations), 10)] {
		tr.t.Error(text)
	}
	crashed := slices.ContainsFunc(tr.run.Faults, func(f judge.Fault) bool { return f.Situation == promise.Crash })
	if v.Failed > 0 && !crashed {
		tr.t.Errorf("%d requests failed\nfirst: %s\nlast: %s", v.Failed, tr.failures[0], tr.failures[len(tr.failures)-1])
	}
}

// askUntilDenied asks for each key until its owner denies a request.
func (tr *Traffic) askUntilDenied() {
	tr.t.Helper()
	for key := range keys {
		program.Await(tr.t, func() error {
			r := tr.ask(key)
			for i := 0; r.Outcome == judge.Allowed && i < 10; i++ {
				r = tr.ask(key)
			}
			if r.Outcome != judge.Denied || r.Degraded {
				return fmt.Errorf("no owner denies key %d: %+v", key, r)
			}
			return nil
		})
	}
}

func (tr *Traffic) ask(key int) judge.Request {
	r := judge.Request{Key: key, Outcome: judge.Denied}
	r.From = time.Since(tr.began)
	d, err := Try(tr.base, limit, fmt.Sprint(tr.name, " ", key))
	r.To, r.Degraded = time.Since(tr.began), d.Degraded
	tr.mu.Lock()
	defer tr.mu.Unlock()
	switch {
	case err != nil:
		r.Outcome = judge.Failed
		tr.failures = append(tr.failures, fmt.Sprintf("%s, after %v: %v", time.Now().Format(time.StampMilli), r.To-r.From, err))
	case d.Allowed:
		r.Outcome = judge.Allowed
	}
	tr.run.Requests = append(tr.run.Requests, r)
	return r
}

// SwitchTo sends all further requests to another URL. No event may be in progress.
func (tr *Traffic) SwitchTo(base string) { tr.base = base }

// SidecarHasMembers reports whether the metrics of a sidecar show a cluster of n members.
func SidecarHasMembers(url string, n int) bool { return SidecarHasGauge(url, "shoal_members", n) }

// HasJoined reports whether a sidecar or a replica of the demo is ready, in a cluster of n members.
// url is that of its probes and metrics.
func HasJoined(url string, n int) bool {
	response, err := Client().Get(url + "/readyz")
	if err != nil {
		return false
	}
	response.Body.Close()
	return response.StatusCode == http.StatusOK && SidecarHasMembers(url, n)
}

// SidecarHasGauge reports whether the named metric of a sidecar has the value n.
func SidecarHasGauge(url, name string, n int) bool {
	response, err := Client().Get(url + "/metrics")
	if err != nil {
		return false
	}
	defer response.Body.Close()
	gauge := regexp.MustCompile(fmt.Sprintf(`(?m)^%s\{.*\} %d$`, name, n))
	return gauge.MatchReader(bufio.NewReader(response.Body))
}
