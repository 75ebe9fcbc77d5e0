package series_test

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/internal/series"
)

// Names are unique, and follow the rules of OpenTelemetry and Prometheus.
func TestNames(t *testing.T) {
	names := map[string]bool{}
	for _, m := range series.Table() {
		name := m.Prometheus()
		if names[name] || !regexp.MustCompile(`^shoal(\.[a-z]+)+$`).MatchString(m.Name) || !regexp.MustCompile(`^shoal(_[a-z]+)+$`).MatchString(name) {
			t.Errorf("metric %s has the Prometheus name %s, want unique names of lowercase words that begin with shoal", m.Name, name)
		}
		names[name] = true
		if strings.HasSuffix(name, "_total") != (m.Kind == series.Counter) || (m.Unit == "s") != strings.Contains(name, "_seconds") {
			t.Errorf("%s is a %v with unit %q, want _total exactly for counters and _seconds exactly for unit s", name, m.Kind, m.Unit)
		}
		if m.Help == "" || !strings.HasSuffix(m.Help, ".") {
			t.Errorf("%s: Help = %q, want a sentence that ends in a period", name, m.Help)
		}
	}
}

// Each value has a value for each label.
func TestLabels(t *testing.T) {
	m := series.Sample{
		Metrics: cluster.Metrics{Decisions: []cluster.DecisionCount{{Rule: "a", Path: bucket.PathLocal, Count: 1}}},
		Status:  cluster.Status{Members: []cluster.Member{{Name: "b"}}, LostMembers: []string{"10.0.0.3:7946"}},
	}
	for _, metric := range series.Table() {
		if metric.Kind == series.Histogram {
			if metric.Histogram == nil || metric.Divisor == 0 {
				t.Errorf("%s has no histogram", metric.Name)
			}
			continue
		}
		values := 0
		metric.Values(&m, func(_ float64, labels ...string) {
			values++
			if len(labels) != len(metric.Labels) {
				t.Errorf("%s: label values = %v, want one for each of %v", metric.Name, labels, metric.Labels)
			}
		})
		if values == 0 {
			t.Errorf("%s has no value", metric.Name)
		}
	}
}

// The documentation lists the metrics that the alerts use, and agrees with the table on all that it lists.
func TestTableInTheDocumentation(t *testing.T) {
	doc, err := os.ReadFile("../../../docs/observability.md")
	alerts, alertsErr := os.ReadFile("../../prom/alerts.yaml")
	if err := errors.Join(err, alertsErr); err != nil {
		t.Fatal(err)
	}
	rest := string(doc)
	for _, m := range series.Table() {
		labels := ""
		if len(m.Labels) > 0 {
			labels = "{" + strings.Join(m.Labels, ",") + "}"
		}
		row := fmt.Sprintf("- `%s%s` (%v): %s\n", m.Prometheus(), labels, m.Kind, m.Help)
		if regexp.MustCompile(m.Prometheus()+`(_bucket)?\b`).Match(alerts) && !strings.Contains(rest, row) {
			t.Errorf("docs/observability.md must have this row:\n%s", row)
		}
		rest = strings.Replace(rest, row, "", 1)
	}
	if row := regexp.MustCompile("(?m)^- `shoal_.*").FindString(rest); row != "" {
		t.Errorf("docs/observability.md has a row that the table lacks:\n%s", row)
	}
	for p := bucket.PathLocal; p < 20; p++ {
		if word, err := p.MarshalText(); err == nil && !strings.Contains(string(doc), "| `"+string(word)+"` |") {
			t.Errorf("docs/observability.md doesn't explain the path %s", word)
		}
	}
}

// A holder may have a thousand askers, so it has series only for those in trouble.
func TestSeriesOfAskers(t *testing.T) {
	sample := series.Sample{Status: cluster.Status{Members: []cluster.Member{
		{Name: "holder", Reachable: true}, {Name: "asker", AskOnly: true, Reachable: true}, {Name: "cut off", AskOnly: true},
	}}}
	for _, m := range series.Table() {
		if !strings.HasPrefix(m.Name, "shoal.peer.") {
			continue
		}
		var peers []string
		m.Values(&sample, func(_ float64, labels ...string) { peers = append(peers, labels...) })
		if got, want := strings.Join(peers, ", "), "holder, cut off"; got != want {
			t.Errorf("%s has the peers %q, want %q", m.Name, got, want)
		}
	}
}
