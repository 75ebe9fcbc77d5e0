package main

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// figure is a measurement that must not grow.
type figure struct {
	name, unit string
	value      func(Sample) float64
	tolerance  float64 // for a few connections
}

var figures = [...]figure{
	{"goroutines", "", func(s Sample) float64 { return float64(s.Goroutines) }, 15},
	{"file descriptors", "", func(s Sample) float64 { return float64(s.Files) }, 8},
	{"heap after collection", "MB", func(s Sample) float64 { return float64(s.Heap) / 1e6 }, 1.5},
}

func (f figure) title() string {
	if f.unit == "" {
		return f.name
	}
	return f.name + ", " + f.unit
}

const (
	// maxRise is the largest rise of a figure over the second half, compared with the mean.
	maxRise = 0.1
	// minSamples is the number of samples that a line needs.
	minSamples = 20
)

// check prints the figures of the staying replicas, and returns an error if one has grown or if
// decisions or leaves have failed.
func (s *soak) check() error {
	errs := slices.Clone(s.failedLeaves)
	for _, p := range s.processes[:staying] {
		half, _ := slices.BinarySearch(p.times, s.duration/2) // leaves take longer while the storage hangs, so samples are rarer
		if len(p.samples)-half < minSamples {
			return fmt.Errorf("%s has only %d samples; run the test longer", p.name, len(p.samples))
		}
		for _, f := range figures {
			mean, rise := fit(p.times[half:], p.samples[half:], f.value)
			fmt.Fprintf(s.out, "%s: %s: mean %.1f %s in the second half, rise %.2f\n", p.name, f.name, mean, f.unit, rise)
			if rise > max(maxRise*mean, f.tolerance) {
				errs = append(errs, fmt.Errorf("%s: %s: a rise of %.2f, with the mean %.1f", p.name, f.name, rise, mean))
			}
		}
		last := p.samples[len(p.samples)-1]
		fmt.Fprintf(s.out, "%s: %d decisions, %d degraded, %d errors, %d buckets, no save for %v\n",
			p.name, last.Decisions, last.Degraded, last.Errors, last.Buckets, last.Unsaved.Round(time.Second))
		if last.Errors > 0 || last.Decisions == 0 {
			errs = append(errs, fmt.Errorf("%s: %d errors in %d decisions", p.name, last.Errors, last.Decisions))
		}
	}
	fmt.Fprintf(s.out, "%d replacements\n", len(s.replaced))
	return errors.Join(errs...)
}

// fit returns the mean of a figure, and the rise of the line of least squares from the first
// sample to the last.
func fit(times []time.Duration, samples []Sample, value func(Sample) float64) (mean, rise float64) {
	n := float64(len(samples))
	var meanTime float64
	for i, s := range samples {
		mean += value(s) / n
		meanTime += times[i].Seconds() / n
	}
	var covariance, variance float64
	for i, s := range samples {
		t := times[i].Seconds() - meanTime
		covariance += t * (value(s) - mean)
		variance += t * t
	}
	if variance == 0 {
		return mean, 0
	}
	return mean, covariance / variance * (times[len(times)-1] - times[0]).Seconds()
}
