package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/shoal-dev/shoal/test/processes/child"
	"github.com/shoal-dev/shoal/test/processes/replica"
)

const (
	replicas = 5
	staying  = 3 // replicas that run the whole time; they come first

	// fillPeriod is the time in which calls of a hung storage reach their bounds. The storage hangs
	// that much before the second half.
	fillPeriod = 30 * time.Second
)

// soak is one run of the test.
type soak struct {
	interval, duration time.Duration
	rate               int
	snapshots          string // a directory
	out                io.Writer

	began     time.Time // of the load
	seeds     []string
	processes [replicas]*process
	replaced  []time.Duration // times since the load began
	// failedLeaves make the test fail, but only at its end, so that the figures aren't lost.
	failedLeaves []error
}

// process is a replica with its measurements.
type process struct {
	*child.Process
	name    string
	samples []Sample
	times   []time.Duration // of the samples
}

// run starts the replicas, and replaces some of them again and again. All end with ctx.
func (s *soak) run(ctx context.Context) error {
	for i := range s.processes {
		if err := s.start(ctx, i); err != nil {
			return err
		}
	}
	fmt.Fprintf(s.out, "%d replicas have started; the test takes %v\n", replicas, s.duration)
	s.began = time.Now()
	if err := s.measureUntil(ctx, s.duration/2-fillPeriod); err != nil {
		return err
	}
	if err := s.tellStaying("HangStorage"); err != nil {
		return err
	}
	if err := s.measureUntil(ctx, s.duration); err != nil {
		return err
	}
	if err := s.tellStaying("ResumeStorage"); err != nil {
		return err
	}
	return replica.Await(areSaving, s.stayers()...)
}

// measureUntil measures the staying replicas and replaces the others, until the load has run for
// end.
func (s *soak) measureUntil(ctx context.Context, end time.Duration) error {
	for ; time.Since(s.began) < end; time.Sleep(time.Second) {
		for _, p := range s.processes[:staying] {
			sample, err := child.Call[child.None, Sample](p.Process, "Measure", child.None{})
			if err != nil {
				return err
			}
			p.samples, p.times = append(p.samples, sample), append(p.times, time.Since(s.began))
		}
		if now := time.Since(s.began); now > time.Duration(len(s.replaced)+1)*s.interval {
			if err := s.replace(ctx, len(s.replaced)); err != nil {
				return err
			}
			s.replaced = append(s.replaced, now)
		}
	}
	return nil
}

func (s *soak) stayers() (all []*child.Process) {
	for _, p := range s.processes[:staying] {
		all = append(all, p.Process)
	}
	return all
}

func (s *soak) tellStaying(method string) error {
	return child.DoAll(s.stayers(), method, child.Same(child.None{}))
}

func areSaving(states []replica.State) error {
	for _, s := range states {
		if s.Snapshots.Unsaved > 0 {
			return fmt.Errorf("%s hasn't saved for %v", s.Status.Name, s.Snapshots.Unsaved)
		}
	}
	return nil
}

// replace stops or kills a replica, in turn, and starts a new process with the same name.
func (s *soak) replace(ctx context.Context, round int) error {
	i := staying + round/2%(replicas-staying)
	if round%2 == 1 {
		s.processes[i].Kill()
	} else if err := replica.Leave(s.processes[i].Process); err != nil {
		s.failedLeaves = append(s.failedLeaves, fmt.Errorf("after %v: %w", time.Since(s.began).Round(time.Second), err))
		s.processes[i].Kill()
	}
	return s.start(ctx, i)
}

func (s *soak) start(ctx context.Context, i int) error {
	name := fmt.Sprint("replica-", i)
	p, address, err := replica.Start(ctx, replica.Config{Name: name, Seeds: s.seeds, Snapshots: s.snapshots, TopKeys: 100, LogLevel: replica.Quiet}, child.Options{})
	if err != nil {
		return err
	}
	s.processes[i] = &process{Process: p, name: name}
	if i < staying {
		s.seeds = append(s.seeds, address)
	}
	return child.Do(p, "StartLoad", s.rate)
}
