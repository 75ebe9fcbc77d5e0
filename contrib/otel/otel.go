// Package otel exports the metrics and decisions of a node to OpenTelemetry. It needs only the API
// of OpenTelemetry, not the SDK.
//
// [Register] creates the instruments, whose values are read at each export:
//
//	registration, err := otel.Register(meterProvider, node)
//	...
//	defer registration.Unregister()
//
// Every value has the attribute shoal.replica with the name of the node, so that several nodes in
// one process can share a meter. OpenTelemetry can't import the counts of a histogram, so each
// histogram becomes three counters: name.sum, name.count, and name.bucket, with cumulative counts
// and the inclusive upper bound as the attribute le.
//
// [Trace] adds each decision to the span of its caller. It creates no span, because a span costs
// more than a decision:
//
//	limits := httpmw.New(otel.Trace(node), httpmw.ClientIP())
//
// A key is never an attribute. docs/observability.md in the repository lists the main metrics.
package otel

import (
	"cmp"
	"context"
	"strconv"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/internal/series"
)

// scope is the name of the instrumentation library.
const scope = "github.com/shoal-dev/shoal/contrib/otel"

// Source provides the metrics to export. *cluster.Node implements Source.
type Source interface {
	Metrics() cluster.Metrics
	Status() cluster.Status
}

// Register creates the instruments for the metrics of a node. Call Unregister on the result to stop
// exporting. Any error comes from the meter.
func Register(provider metric.MeterProvider, node Source) (metric.Registration, error) {
	r := instruments{meter: provider.Meter(scope)}
	for _, m := range series.Table() {
		if m.Kind == series.Histogram {
			r.addHistogram(m)
		} else {
			r.addScalar(m)
		}
	}
	if r.err != nil {
		return nil, r.err
	}
	replica := attribute.String("shoal.replica", node.Status().Name)
	return r.meter.RegisterCallback(func(_ context.Context, o metric.Observer) error {
		now := series.Sample{Metrics: node.Metrics(), Status: node.Status()}
		for _, observe := range r.observers {
			observe(o, &now, replica)
		}
		return nil
	}, r.observables...)
}

// instruments collects the instruments of a node.
type instruments struct {
	meter       metric.Meter
	observables []metric.Observable
	observers   []func(o metric.Observer, now *series.Sample, replica attribute.KeyValue)
	err         error // the first error
}

// add creates an observable gauge or counter. The first error is kept in r.err.
func (r *instruments) add(name, unit, help string, kind series.Kind) (i metric.Float64Observable) {
	var err error
	if kind == series.Gauge {
		i, err = r.meter.Float64ObservableGauge(name, metric.WithUnit(unit), metric.WithDescription(help))
	} else {
		i, err = r.meter.Float64ObservableCounter(name, metric.WithUnit(unit), metric.WithDescription(help))
	}
	r.err = cmp.Or(r.err, err)
	r.observables = append(r.observables, i)
	return i
}

func (r *instruments) addScalar(m series.Metric) {
	i := r.add(m.Name, m.Unit, m.Help, m.Kind)
	r.observers = append(r.observers, func(o metric.Observer, now *series.Sample, replica attribute.KeyValue) {
		m.Values(now, func(value float64, labels ...string) {
			attributes := []attribute.KeyValue{replica}
			for at, label := range m.Labels {
				attributes = append(attributes, attribute.String(label, labels[at]))
			}
			o.ObserveFloat64(i, value, metric.WithAttributes(attributes...))
		})
	})
}

func (r *instruments) addHistogram(m series.Metric) {
	bucket := r.add(m.Name+".bucket", "{observation}", m.Help+" Number of values up to le.", series.Counter)
	sum := r.add(m.Name+".sum", m.Unit, m.Help+" Sum of all values.", series.Counter)
	count := r.add(m.Name+".count", "{observation}", m.Help+" Number of all values.", series.Counter)
	r.observers = append(r.observers, func(o metric.Observer, now *series.Sample, replica attribute.KeyValue) {
		h, cumulative := m.Histogram(now), int64(0)
		for i, n := range h.Counts {
			le := "+Inf"
			if i < len(h.Bounds) {
				le = strconv.FormatFloat(float64(h.Bounds[i])/m.Divisor, 'g', -1, 64)
			}
			cumulative += n
			o.ObserveFloat64(bucket, float64(cumulative), metric.WithAttributes(replica, attribute.String("le", le)))
		}
		o.ObserveFloat64(sum, float64(h.Sum)/m.Divisor, metric.WithAttributes(replica))
		o.ObserveFloat64(count, float64(cumulative), metric.WithAttributes(replica))
	})
}
