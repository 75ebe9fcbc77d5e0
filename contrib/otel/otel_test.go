package otel_test

import (
	"fmt"
	"strings"
	"testing"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/otel"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// secretKey must appear in no metric and no span.
const secretKey = "alice@example.org"

func node(t *testing.T, name string) *cluster.Node { return setup.Node(t, cluster.Config{Name: name}) }

// collect returns every point as name{attributes} unit value.
func collect(t *testing.T, reader *metric.ManualReader) string {
	var all metricdata.ResourceMetrics
	setup.Must(t, reader.Collect(t.Context(), &all))
	var text strings.Builder
	for _, scope := range all.ScopeMetrics {
		for _, m := range scope.Metrics {
			var points []metricdata.DataPoint[float64]
			switch data := m.Data.(type) {
			case metricdata.Sum[float64]:
				points = data.DataPoints
				if !data.IsMonotonic {
					t.Errorf("%s is not a counter", m.Name)
				}
			case metricdata.Gauge[float64]:
				points = data.DataPoints
			default:
				t.Errorf("%s is a %T, want a float64 Sum or Gauge", m.Name, data)
			}
			for _, p := range points {
				fmt.Fprintf(&text, "%s{%s} %s %v\n", m.Name, p.Attributes.Encoded(attribute.DefaultEncoder()), m.Unit, p.Value)
			}
		}
	}
	return text.String()
}

func TestMetricsOfTwoNodes(t *testing.T) {
	a, b := node(t, "a"), node(t, "b")
	reader := metric.NewManualReader()
	provider := metric.NewMeterProvider(metric.WithReader(reader))
	for _, n := range []*cluster.Node{a, b} {
		registration, err := otel.Register(provider, n)
		setup.Must(t, err)
		defer registration.Unregister()
	}
	rule := bucket.MustRule("login", "2/hour")
	for range 3 {
		if _, err := a.Take(t.Context(), rule, secretKey, 1); err != nil {
			t.Fatal(err)
		}
	}
	got := collect(t, reader)
	for _, want := range []string{
		"shoal.decisions{outcome=allowed,path=local,rule=login,shoal.replica=a} {decision} 2",
		"shoal.decisions{outcome=denied,path=local,rule=login,shoal.replica=a} {decision} 1",
		"shoal.partitions{shoal.replica=b,state=owned} {partition} 1024",
		"shoal.ready{shoal.replica=a}  1",
		"shoal.forwarding.bucket{le=0.05,shoal.replica=b} {observation} 0",
		"shoal.forwarding.bucket{le=+Inf,shoal.replica=b} {observation} 0",
		"shoal.forwarding.sum{shoal.replica=b} s 0",
	} {
		if !strings.Contains(got, want+"\n") {
			t.Errorf("the exported metrics lack %s:\n%s", want, got)
		}
	}
	if strings.Contains(got, secretKey) {
		t.Error("a key is in the metrics")
	}
}
