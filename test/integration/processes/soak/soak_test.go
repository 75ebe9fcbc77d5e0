package main

import (
	"bytes"
	"encoding/xml"
	"io"
	"math"
	"strings"
	"testing"
	"time"
)

// newRun returns a run of two minutes in which the heap of one replica grows by rise bytes per
// second.
func newRun(rise uint64) *soak {
	s := &soak{duration: 2 * time.Minute, out: io.Discard, replaced: []time.Duration{time.Second, time.Minute}}
	for i := range s.processes {
		p := &process{name: "r"}
		for t := range 120 {
			now := Sample{Goroutines: 90 + t%7, Files: 30 + t%3, Heap: 50e6, Decisions: 1}
			if i == 1 {
				now.Heap += uint64(t) * rise
			}
			p.samples, p.times = append(p.samples, now), append(p.times, time.Duration(t)*time.Second)
		}
		s.processes[i] = p
	}
	return s
}

func TestCheck(t *testing.T) {
	if err := newRun(10_000).check(); err != nil {
		t.Errorf("0.6 MB more in a minute: %v", err)
	}
	if err := newRun(200_000).check(); err == nil || !strings.Contains(err.Error(), "heap") {
		t.Errorf("12 MB more in a minute: %v", err)
	}
	failing := newRun(0)
	failing.processes[0].samples[119].Errors = 1
	if err := failing.check(); err == nil {
		t.Error("a failed decision is no error")
	}
	short := newRun(0)
	short.processes[2].samples, short.processes[2].times = short.processes[2].samples[:70], short.processes[2].times[:70]
	if err := short.check(); err == nil {
		t.Error("too few samples are no error")
	}
}

func TestFit(t *testing.T) {
	s := newRun(1e6)
	mean, rise := fit(s.processes[1].times, s.processes[1].samples, figures[2].value)
	if math.Abs(mean-109.5) > 1e-6 || math.Abs(rise-119) > 1e-6 {
		t.Errorf("fit() = %v, %v; want mean 109.5 and rise 119", mean, rise)
	}
	if _, rise := fit(s.processes[0].times[:1], s.processes[0].samples[:1], figures[2].value); rise != 0 {
		t.Errorf("one sample: rise %v", rise)
	}
}

func TestDraw(t *testing.T) {
	picture := draw(newRun(0))
	for d := xml.NewDecoder(bytes.NewReader(picture)); ; {
		if _, err := d.Token(); err == io.EOF {
			break
		} else if err != nil {
			t.Fatal(err)
		}
	}
	if n := bytes.Count(picture, []byte("<polyline")); n != staying*len(figures) {
		t.Errorf("the picture has %d lines, want %d", n, staying*len(figures))
	}
}
