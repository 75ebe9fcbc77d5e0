// Package prom exports the metrics of a node to Prometheus.
//
//	registry.MustRegister(prom.New(node))
//	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
//
// A [Collector] reads Node.Metrics and Node.Status at each scrape. The package registers nothing by
// itself. All names begin with shoal_, and every metric has the label replica with the name of the
// node, so that several nodes in one process can share a registry.
//
// A key is never a label, so the number of series is bounded: the values of labels are up to 128
// rule names, the names and addresses of the replicas, and a few constants.
//
// docs/observability.md in the repository lists the main metrics, and describes the alerts and
// the dashboard in the directory of this package.
package prom

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/internal/series"
)

// Source provides the metrics to export. *cluster.Node implements Source.
type Source interface {
	Metrics() cluster.Metrics
	Status() cluster.Status
}

// Collector is a prometheus.Collector. It is safe for concurrent use.
type Collector struct {
	source  Source
	metrics []metric
}

type metric struct {
	series.Metric
	desc *prometheus.Desc
}

// New returns a collector for the metrics of a node.
func New(node Source) *Collector {
	c := &Collector{source: node}
	replica := prometheus.Labels{"replica": node.Status().Name}
	for _, m := range series.Table() {
		c.metrics = append(c.metrics, metric{m, prometheus.NewDesc(m.Prometheus(), m.Help, m.Labels, replica)})
	}
	return c
}

// Describe sends the descriptions of all metrics.
func (c *Collector) Describe(out chan<- *prometheus.Desc) {
	for _, m := range c.metrics {
		out <- m.desc
	}
}

// Collect sends the current values of all metrics.
func (c *Collector) Collect(out chan<- prometheus.Metric) {
	now := series.Sample{Metrics: c.source.Metrics(), Status: c.source.Status()}
	for _, m := range c.metrics {
		if m.Kind == series.Histogram {
			out <- m.histogram(&now)
			continue
		}
		kind := prometheus.CounterValue
		if m.Kind == series.Gauge {
			kind = prometheus.GaugeValue
		}
		m.Values(&now, func(value float64, labels ...string) {
			out <- prometheus.MustNewConstMetric(m.desc, kind, value, labels...)
		})
	}
}

// histogram converts m to a Prometheus histogram, whose bucket counts are cumulative.
func (m *metric) histogram(now *series.Sample) prometheus.Metric {
	h := m.Histogram(now)
	buckets, cumulative := map[float64]uint64{}, uint64(0)
	for i, bound := range h.Bounds {
		cumulative += uint64(h.Counts[i])
		buckets[float64(bound)/m.Divisor] = cumulative
	}
	return prometheus.MustNewConstHistogram(m.desc, uint64(h.Count()), float64(h.Sum)/m.Divisor, buckets)
}
