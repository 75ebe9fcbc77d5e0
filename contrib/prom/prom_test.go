package prom_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/prom"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

func standalone(t *testing.T, name string) *cluster.Node {
	return setup.Node(t, cluster.Config{Name: name})
}

func scrape(t *testing.T, r *prometheus.Registry) string {
	w := httptest.NewRecorder()
	promhttp.HandlerFor(r, promhttp.HandlerOpts{}).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	body, err := io.ReadAll(w.Body)
	if err != nil || w.Code != http.StatusOK {
		t.Fatalf("GET /metrics = %d, %v; want 200; body: %s", w.Code, err, body)
	}
	return string(body)
}

// Two nodes share a registry that checks all rules of Prometheus.
func TestTwoNodesInOneRegistry(t *testing.T) {
	a, b := standalone(t, "a"), standalone(t, "b")
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(prom.New(a), prom.New(b))
	rule := bucket.MustRule("login", "2/hour")
	for range 3 {
		if _, err := a.Take(t.Context(), rule, "alice@example.org", 1); err != nil {
			t.Fatal(err)
		}
	}
	httpmw.New(a, httpmw.ClientIP()).Rule("unused", "1/hour")
	page := scrape(t, registry)
	for _, want := range []string{
		`shoal_decisions_total{outcome="denied",path="forwarded",replica="a",rule="unused"} 0`,
		`shoal_decisions_total{outcome="allowed",path="local",replica="a",rule="login"} 2`,
		`shoal_decisions_total{outcome="denied",path="local",replica="a",rule="login"} 1`,
		`shoal_decisions_total{outcome="denied",path="policy",replica="a",rule="login"} 0`,
		`shoal_forwarding_seconds_bucket{replica="b",le="0.0001"} 0`,
		`shoal_partitions{replica="b",state="owned"} 1024`,
		`shoal_ready{replica="a"} 1`,
	} {
		if !strings.Contains(page, want+"\n") {
			t.Errorf("no line %s in\n%s", want, page)
		}
	}
	if strings.Contains(page, "alice") {
		t.Error("a key is in the metrics")
	}
}

func TestUnnamedNodesInOneRegistry(t *testing.T) {
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(prom.New(standalone(t, "")), prom.New(standalone(t, "")))
	if page := scrape(t, registry); strings.Count(page, "\nshoal_ready{") != 2 {
		t.Errorf("not two series of shoal_ready:\n%s", page)
	}
}

// The number of series is bounded for any number of keys and rules.
func TestCardinalityIsBounded(t *testing.T) {
	n := standalone(t, "a")
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(prom.New(n))
	lines := func() int { return strings.Count(scrape(t, registry), "\nshoal_decisions_total{") }
	rule := bucket.MustRule("login", "0/hour")
	for i := range 100_000 {
		if _, err := n.Take(t.Context(), rule, fmt.Sprint("key ", i), 1); err != nil {
			t.Fatal(err)
		}
	}
	perRule := lines() // each path with each possible outcome
	if perRule > 20 {
		t.Errorf("%d series of decisions after many keys", perRule)
	}
	for i := range 1000 {
		if _, err := n.Take(t.Context(), bucket.MustRule(fmt.Sprint("rule ", i), "1/hour"), "a", 1); err != nil {
			t.Fatal(err)
		}
	}
	if got := lines(); got != 129*perRule || !strings.Contains(scrape(t, registry), `rule="(other)"} 873`) {
		t.Errorf("%d series of decisions after many rules", got)
	}
}

// fixed is a Source with fixed values.
type fixed struct{ now cluster.Metrics }

func (f fixed) Status() cluster.Status {
	frames := cluster.Histogram{Bounds: []int64{1, 2}, Counts: []int64{1, 0, 1}, Sum: 9}
	return cluster.Status{Name: "f", Traffic: cluster.TrafficStatus{Frames: frames}}
}

func (f fixed) Metrics() cluster.Metrics { return f.now }

func TestHistograms(t *testing.T) {
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(prom.New(fixed{now: cluster.Metrics{
		Forwarding: cluster.Histogram{Bounds: []int64{1e6, 2e9}, Counts: []int64{3, 4, 5}, Sum: 7e9},
		Decisions:  []cluster.DecisionCount{{Rule: "\xff", Path: bucket.PathLocal, Count: 1}, {Rule: "(other)", Path: bucket.PathLocal, Count: 2}, {Path: bucket.PathLocal, Count: 3}},
	}}))
	page := scrape(t, registry)
	for _, want := range []string{
		`seconds_bucket{replica="f",le="0.001"} 3`, `seconds_bucket{replica="f",le="2"} 7`, `seconds_bucket{replica="f",le="+Inf"} 12`,
		`seconds_sum{replica="f"} 7`, `seconds_count{replica="f"} 12`, `requests_bucket{replica="f",le="2"} 1`, `requests_sum{replica="f"} 9`,
		`rule="\"\\xff\""} 1`, `rule="\"(other)\""} 2`, `rule="(other)"} 3`,
	} {
		if !strings.Contains(page, want+"\n") {
			t.Errorf("no line ending in %s in\n%s", want, page)
		}
	}
}
