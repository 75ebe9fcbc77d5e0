//go:build programs

package prometheus

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	client "github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/contrib/admin"
	"github.com/shoal-dev/shoal/contrib/prom"
	"github.com/shoal-dev/shoal/test/sim"
)

const (
	// step is the resolution of a recording.
	step = 5 * time.Second
	// scrapeSteps is the interval of the scrapes. As in Prometheus, each target has its own offset.
	scrapeSteps = 3
)

// The values of the series first_line, which records the admin page of each target.
const (
	lineIsGood   = 0
	lineIsUnsure = 1 // the replica can't know whether others are running
	lineWarns    = 2
)

// recording is a simulated cluster with some load, whose replicas are scraped under one job.
type recording struct {
	*sim.Cluster
	dir string // for snapshots

	mu      sync.Mutex
	rule    *bucket.Rule // of the load
	targets map[*sim.Replica]*target
	added   int // targets so far
	steps   int
	values  map[string]map[int]string // by series and step
}

// target is a replica that gets requests and scrapes.
type target struct {
	instance      string
	offset        int
	metrics, page http.Handler
	last          map[string]string // the values of the last scrape, by series
}

// record plays a story. Call it inside synctest.Test.
func record(t *testing.T, story func(*recording)) *recording {
	dir := t.TempDir() // first, so that it is removed after the replicas have closed
	r := &recording{
		Cluster: sim.New(t), dir: dir, rule: bucket.MustRule("api", "100000/day"),
		targets: map[*sim.Replica]*target{}, values: map[string]map[int]string{},
	}
	ctx, stop := context.WithCancel(t.Context())
	var loops sync.WaitGroup
	defer loops.Wait()
	defer stop()
	loops.Go(func() { every(ctx, step, r.scrapeDue) })
	loops.Go(func() { every(ctx, time.Second, func() { r.sendRequests(ctx) }) })
	story(r)
	return r
}

func every(ctx context.Context, interval time.Duration, f func()) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(interval):
			f()
		}
	}
}

// useRule changes the rule of the load.
func (r *recording) useRule(rule *bucket.Rule) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rule = rule
}

// sendRequests sends one request to each target that is ready.
func (r *recording) sendRequests(ctx context.Context) {
	r.mu.Lock()
	rule, replicas := r.rule, slices.Collect(maps.Keys(r.targets))
	r.mu.Unlock()
	for i, replica := range replicas {
		if replica.Ready() {
			key := fmt.Sprint("user ", (time.Now().Unix()+int64(i))%500)
			_, _ = replica.Take(ctx, rule, key, 1) // the replica may end meanwhile
		}
	}
}

// watch makes targets of replicas.
func (r *recording) watch(replicas ...*sim.Replica) []*sim.Replica {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, replica := range replicas {
		registry := client.NewRegistry()
		registry.MustRegister(prom.New(replica.Node))
		page, err := admin.New(replica.Node, admin.Options{Authorize: func(*http.Request) bool { return true }})
		if err != nil {
			r.Fatal(err)
		}
		r.added++
		r.targets[replica] = &target{
			instance: replica.Host.Addr(), offset: r.added % scrapeSteps,
			metrics: promhttp.HandlerFor(registry, promhttp.HandlerOpts{}), page: page,
		}
	}
	return replicas
}

// unwatch ends the requests and scrapes of replicas.
func (r *recording) unwatch(replicas ...*sim.Replica) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, replica := range replicas {
		r.record(r.targets[replica], nil)
		delete(r.targets, replica)
	}
}

func (r *recording) scrapeDue() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, t := range r.targets {
		if r.steps%scrapeSteps == t.offset {
			r.record(t, t.scrape())
		}
	}
	r.steps++
}

// record keeps the values of a scrape. As in Prometheus, the series that it lacks become stale. r.mu
// is held.
func (r *recording) record(t *target, values map[string]string) {
	for series := range t.last {
		r.values[series][r.steps] = "stale"
	}
	for series, value := range values {
		if r.values[series] == nil {
			r.values[series] = map[int]string{}
		}
		r.values[series][r.steps] = value
	}
	t.last = values
}

// scrape returns the values of all metrics and of first_line, by series.
func (t *target) scrape() map[string]string {
	labels := fmt.Sprintf(`{job="shoal",instance=%q`, t.instance)
	values := map[string]string{"first_line" + labels + "}": fmt.Sprint(firstLine(get(t.page)))}
	for line := range strings.Lines(get(t.metrics)) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		space := strings.LastIndex(line, " ")
		values[strings.Replace(line[:space], "{", labels+",", 1)] = strings.TrimSpace(line[space:])
	}
	return values
}

func get(h http.Handler) string {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
	return w.Body.String()
}

func firstLine(page string) int {
	switch {
	case strings.Contains(page, ">Healthy<"):
		return lineIsGood
	case strings.Contains(page, ">Healthy, if "):
		return lineIsUnsure
	}
	return lineWarns
}

// inputSeries returns the recording in the notation of promtool. To save time, it has only the
// metrics that a text names.
func (r *recording) inputSeries(queries string) (all []map[string]string) {
	for series, byStep := range r.values {
		if name, _, _ := strings.Cut(series, "{"); !strings.Contains(queries, name) {
			continue
		}
		values := slices.Repeat([]string{"_"}, r.steps+1)
		for i, value := range byStep {
			values[i] = value
		}
		all = append(all, map[string]string{"series": series, "values": strings.Join(values, " ")})
	}
	return all
}
