package main

import (
	"context"
	"fmt"
	"io"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/shoal-dev/shoal/test/bench/internal/testbed"
	"github.com/shoal-dev/shoal/test/processes/child"
)

// run carries out the plan, round by round.
func run(ctx context.Context, p plan, progress io.Writer) ([]sample, error) {
	var samples []sample
	for round := range p.rounds {
		for _, replicas := range p.replicas {
			idle, err := runCallers(ctx, p, replicas, round+1)
			if err != nil {
				return nil, fmt.Errorf("the callers alone: %w", err)
			}
			for group := range groups(p, replicas, round) {
				fmt.Fprintf(progress, "bench: round %d of %d: %s\n", round+1, p.rounds, names(group))
				some, err := runSystems(ctx, p, group, replicas, round+1)
				if err != nil {
					return nil, err
				}
				for i := range some {
					if len(idle) > 0 {
						callers := idle[i/len(group)].CPU
						some[i].CPU, some[i].CallerCPU = some[i].CPU-callers, callers
					}
				}
				samples = append(samples, some...)
			}
		}
	}
	return samples, nil
}

// groups yields the systems of a round, in groups that run at the same time. The speed of a shared
// machine changes within seconds, so no start of a process should lie between two measurements that
// are compared. But the idle replicas of a service would disturb another service.
func groups(p plan, replicas, round int) iter.Seq[[]entry] {
	first, size := round%len(p.systems), len(p.systems)
	if replicas > 0 {
		size = 1
	}
	return slices.Chunk(slices.Concat(p.systems[first:], p.systems[:first]), size)
}

func names(systems []entry) string {
	var all []string
	for _, e := range systems {
		all = append(all, e.name)
	}
	return strings.Join(all, ", ")
}

// runCallers measures the callers without a limiter, if their timers take CPU time. The time of
// handlers varies too much to be subtracted.
func runCallers(ctx context.Context, p plan, replicas, round int) ([]sample, error) {
	if len(p.rates) == 0 || p.handler > 0 {
		return nil, nil
	}
	return runSystems(ctx, p, []entry{none}, replicas, round)
}

// runSystems measures some systems for one round, with new processes. The samples are sorted by
// load.
func runSystems(ctx context.Context, p plan, group []entry, replicas, round int) (samples []sample, err error) {
	ctx, cancel := context.WithCancel(ctx)
	all := make([]running, len(group))
	defer func() {
		cancel()
		for _, s := range all {
			s.wait()
		}
	}()
	for i, e := range group {
		all[i].name = e.name
		if err := all[i].start(ctx, e, replicas, p.shape); err != nil {
			return nil, fmt.Errorf("%s: %w", e.name, err)
		}
		if err := all[i].limitCPU(p.millicores); err != nil {
			return nil, err
		}
	}
	for _, l := range p.loads(replicas) {
		for _, s := range all {
			one, err := s.measure(ctx, p, l, round)
			if err != nil {
				return nil, fmt.Errorf("%s: %v: %w", s.name, l, err)
			}
			samples = append(samples, one)
		}
	}
	return samples, nil
}

// running is a system with its processes.
type running struct {
	name    string
	all     []*child.Process
	askers  []*child.Process // a part of all
	cgroups []string         // directories
}

// start starts an asker for each replica, and before that the owner, unless the replicas own the
// keys themselves. Without replicas there is one asker.
func (s *running) start(ctx context.Context, e entry, replicas int, shape Shape) (err error) {
	var addresses []string
	if _, ok := e.system.(joiner); ok && replicas > 0 {
		addresses, err = testbed.FreeAddresses(replicas)
	} else {
		addresses, err = s.startOwner(ctx, e)
	}
	if err != nil {
		return err
	}
	for i := range max(replicas, 1) {
		p, err := child.Start(ctx, fmt.Sprintf("asker %d", i+1))
		if err != nil {
			return err
		}
		s.all, s.askers = append(s.all, p), append(s.askers, p)
	}
	_, err = child.CallAll[Connection, child.None](s.askers, "Connect", func(i int) Connection {
		return Connection{System: e.name, Addresses: addresses, Replica: i, Replicas: replicas, Shape: shape}
	})
	if err != nil {
		return err
	}
	_, err = child.CallAll[Part, child.None](s.askers, "Prime", func(i int) Part { return Part{i, len(s.askers)} })
	return err
}

func (s *running) startOwner(ctx context.Context, e entry) (addresses []string, err error) {
	if program, ok := e.system.(launcher); ok {
		processes, address, err := program.launch(ctx)
		s.all = append(s.all, processes...)
		return []string{address}, err
	}
	p, err := child.Start(ctx, "owner")
	if err != nil {
		return nil, err
	}
	s.all = append(s.all, p)
	address, err := child.Call[string, string](p, "Serve", e.name)
	return []string{address}, err
}

// limitCPU gives each replica a CPU limit, unless that is 0. A Redis server has none.
func (s *running) limitCPU(millicores int) error {
	if millicores == 0 {
		return nil
	}
	for _, p := range s.askers {
		dir, err := testbed.LimitCPU(p.Command.Process.Pid, millicores)
		s.cgroups = append(s.cgroups, dir)
		if err != nil {
			return err
		}
	}
	return nil
}

// wait waits for the end of all processes.
func (s *running) wait() {
	for _, p := range s.all {
		_ = p.Command.Wait() // killed
	}
	for _, dir := range s.cgroups {
		_ = os.Remove(dir) // an empty cgroup does no harm
	}
}

// measure lets the callers ask for the plan's time, after a warm-up.
func (s *running) measure(ctx context.Context, p plan, l Load, round int) (sample, error) {
	if _, err := child.CallAll[Load, child.None](s.askers, "Begin", l.of); err != nil {
		return sample{}, err
	}
	select {
	case <-ctx.Done():
		return sample{}, context.Cause(ctx)
	case <-time.After(p.warmup):
	}
	if p.profile != "" {
		name := fmt.Sprintf("%s-%d-%d-%d-%d-", s.name, l.Replicas, l.Rate, l.Callers, round)
		if err := s.profile(filepath.Join(p.profile, name)); err != nil {
			return sample{}, err
		}
	}
	before, err := s.usage()
	if err != nil {
		return sample{}, err
	}
	counts, err := child.CallAll[time.Duration, Counts](s.askers, "Count", func(int) time.Duration { return p.time })
	if err != nil {
		return sample{}, err
	}
	after, err := s.usage()
	if err != nil {
		return sample{}, err
	}
	if p.profile != "" {
		if err := s.profile(""); err != nil {
			return sample{}, err
		}
	}
	var sum Counts
	for i := range counts {
		sum.add(&counts[i])
	}
	if l.Callers > 0 && sum.Latencies.Count() == 0 { // a service can be overloaded
		return sample{}, fmt.Errorf("no decision in %v; the last failure: %s", p.time, sum.Failure)
	}
	cpu, others := after.since(before)
	return sample{
		System: s.name, Load: l, Round: round,
		Decisions: sum.Latencies.Count(), Failed: sum.Failed, Degraded: sum.Degraded, Failure: sum.Failure,
		PerSecond: sum.PerSecond, P50: sum.microseconds(500), P99: sum.microseconds(990),
		CPU: float64(cpu.Microseconds()) / float64(max(sum.Latencies.Count(), 1)), Others: others,
	}, nil
}

// profile begins a CPU profile of every child, in files with the prefix. An empty prefix ends the
// profiles.
func (s *running) profile(prefix string) error {
	for _, p := range s.all {
		if !p.HasMethods() {
			continue
		}
		file := ""
		if prefix != "" {
			file = prefix + p.Name + ".pprof"
		}
		if _, err := child.Call[string, child.None](p, "Profile", file); err != nil {
			return err
		}
	}
	return nil
}

// usage is the CPU time until a point in time.
type usage struct {
	at      time.Time
	system  time.Duration // of all processes of the system
	machine time.Duration // of all programs, on the CPUs that the system may use
}

func (s *running) usage() (u usage, err error) {
	u.at = time.Now()
	for _, p := range s.all {
		used, err := testbed.ProcessCPU(p.Command.Process.Pid)
		if err != nil {
			return u, fmt.Errorf("%s: %w", p.Name, err)
		}
		u.system += used
	}
	u.machine, err = machineCPU()
	return u, err
}

// since returns the CPU time of the system, and the number of CPUs that other programs kept busy.
func (u usage) since(before usage) (system time.Duration, others float64) {
	system = u.system - before.system
	// The units of the machine's time are coarse, so the difference can be slightly negative.
	others = max((u.machine-before.machine-system).Seconds()/u.at.Sub(before.at).Seconds(), 0)
	return system, others
}
