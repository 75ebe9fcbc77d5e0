package main

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/shoal-dev/shoal/ring"
	"github.com/shoal-dev/shoal/test/processes/child"
)

// The phases of the load. Phase 0 is for warming up.
const (
	before = iota + 1
	during
	after
	phaseCount
)

// measure runs the whole test.
func measure(ctx context.Context, c config) (r report, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var ps []*child.Process
	for i := range 4 {
		p, err := child.Start(ctx, fmt.Sprint("replica-", i+1))
		if err != nil {
			return report{}, err
		}
		ps = append(ps, p)
	}
	r = report{Keys: c.keys, Empty: c.empty, Rate: c.rate}
	if err := fill(ctx, c, &r, ps[:3]); err != nil {
		return report{}, err
	}
	if r.Idle, err = collect(ps); err != nil {
		return report{}, err
	}
	if err := join(ctx, c, &r, ps); err != nil {
		return report{}, err
	}
	for _, p := range ps {
		phases, err := child.Call[child.None, []Phase](p, "Phases", child.None{})
		if err != nil {
			return report{}, err
		}
		for i := range phases {
			r.Phases[i].add(phases[i])
		}
	}
	if r.Settled, err = collect(ps); err != nil {
		return report{}, err
	}
	for _, p := range ps {
		if err := p.End(); err != nil {
			return report{}, err
		}
	}
	return r, nil
}

// fill starts three replicas and charges all keys.
func fill(ctx context.Context, c config, r *report, ps []*child.Process) error {
	for _, p := range ps {
		address, err := child.Call[Options, string](p, "Start", Options{p.Name, r.seeds})
		if err != nil {
			return err
		}
		r.seeds = append(r.seeds, address)
	}
	if err := waitFor(ctx, "three replicas are one cluster", ps, copied(len(ps))); err != nil {
		return err
	}
	began := time.Now()
	err := callAll(ps, "Fill", func(i int) Filling { return Filling{i, len(ps), c.keys, c.empty} })
	if err != nil {
		return err
	}
	r.Fill = time.Since(began)
	return waitFor(ctx, "every standby has its copies", ps, copied(len(ps)))
}

// join measures the load before, during and after the join of the last replica.
func join(ctx context.Context, c config, r *report, ps []*child.Process) (err error) {
	old := ps[:3]
	if err := callAll(old, "Load", same(Loading{Rate: c.rate / len(old), Keys: c.keys, Empty: c.empty})); err != nil {
		return err
	}
	if err := pause(ctx, time.Second); err != nil { // to warm up
		return err
	}
	if err := callAll(old, "Phase", same(child.None{})); err != nil {
		return err
	}
	if err := pause(ctx, c.phase); err != nil {
		return err
	}
	if r.Before, err = memories(ps); err != nil {
		return err
	}
	if err := callAll(old, "Phase", same(child.None{})); err != nil {
		return err
	}
	if err := move(ctx, c, r, ps); err != nil {
		return err
	}
	if err := callAll(ps, "Load", same(Loading{Rate: c.rate / len(ps), Keys: c.keys, Empty: c.empty})); err != nil {
		return err
	}
	if err := callAll(old, "Phase", same(child.None{})); err != nil {
		return err
	}
	for range phaseCount - 1 { // the new replica had no earlier phases
		if err := callAll(ps[3:], "Phase", same(child.None{})); err != nil {
			return err
		}
	}
	return pause(ctx, c.phase)
}

// move starts the last replica, and waits for all partitions and copies.
func move(ctx context.Context, c config, r *report, ps []*child.Process) (err error) {
	if c.profile != "" {
		file := func(i int) string { return filepath.Join(c.profile, ps[i].Name+".cpu") }
		if err := callAll(ps, "Profile", file); err != nil {
			return err
		}
	}
	began := time.Now()
	if _, err := child.Call[Options, string](ps[3], "Start", Options{ps[3].Name, r.seeds}); err != nil {
		return err
	}
	if err := waitFor(ctx, "every partition is at its assigned owner", ps, placed(len(ps))); err != nil {
		return err
	}
	r.Placed = time.Since(began)
	if err := waitFor(ctx, "every standby has its copies", ps, copied(len(ps))); err != nil {
		return err
	}
	r.Copied = time.Since(began)
	if r.During, err = memories(ps); err != nil {
		return err
	}
	return callAll(ps, "Profile", same(""))
}

// placed reports whether n replicas agree and own all partitions that are assigned to them.
func placed(n int) func([]Status) bool {
	return func(all []Status) bool {
		owned := 0
		for _, s := range all {
			if m := s.Metrics; !m.Ready || m.Members != n || m.TableHash != all[0].Metrics.TableHash {
				return false
			}
			owned += s.Metrics.Ownership.Owned
		}
		return owned == ring.Partitions
	}
}

// copied also requires a copy of every partition.
func copied(n int) func([]Status) bool {
	return func(all []Status) bool {
		copies := map[int]bool{}
		for _, s := range all {
			for _, p := range s.Copies {
				copies[p] = true
			}
		}
		return len(copies) == ring.Partitions && placed(n)(all)
	}
}

// memories returns the peaks of each process since the last phase began.
func memories(ps []*child.Process) ([]Memory, error) {
	all, err := statuses(ps)
	peaks := make([]Memory, len(all))
	for i, s := range all {
		peaks[i] = s.Memory
	}
	return peaks, err
}

// collect returns the memory of each process after a garbage collection.
func collect(ps []*child.Process) ([]Memory, error) {
	if err := callAll(ps, "Collect", same(child.None{})); err != nil {
		return nil, err
	}
	return memories(ps)
}
