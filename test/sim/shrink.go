package sim

import (
	"iter"
	"slices"
	"testing"
)

// Reproduce runs a schedule up to so many times, until a run has a violation that matches.
func Reproduce(t *testing.T, s Schedule, runs int, matches func(Violation) bool) (_ Result, found bool) {
	t.Helper()
	for range runs {
		if result := Simulate(t, s); slices.ContainsFunc(result.Violations, matches) {
			return result, true
		}
	}
	return Result{}, false
}

// Shrink returns a schedule that still fails, and that no single step makes simpler.
func Shrink(s Schedule, fails func(Schedule) bool) Schedule {
	for shrunk := true; shrunk; {
		shrunk = false
		for candidate := range simpler(s) {
			if fails(candidate) {
				s, shrunk = candidate, true
				break
			}
		}
	}
	return s
}

// simpler yields the schedules that lack one burst, event, setting, or replica of an event.
func simpler(s Schedule) iter.Seq[Schedule] {
	var all []Schedule
	with := func(i int, replacement ...Burst) {
		all = append(all, Schedule{s.Seed, s.Setup, slices.Concat(s.Bursts[:i], replacement, s.Bursts[i+1:])})
	}
	for i := range s.Bursts {
		if len(s.Bursts) > 1 {
			with(i)
		}
	}
	for i, burst := range s.Bursts {
		for j := range slices.Backward(burst) {
			with(i, slices.Concat(burst[:j], burst[j+1:]))
		}
	}
	for _, setup := range simplerSetups(s.Setup) {
		if setup != s.Setup {
			all = append(all, Schedule{s.Seed, setup, s.Bursts})
		}
	}
	for i, burst := range s.Bursts {
		for j, e := range burst {
			if len(e.Nodes) > 1 {
				fewer := slices.Clone(burst)
				fewer[j].Nodes = e.Nodes[1:]
				with(i, fewer)
			}
		}
	}
	return slices.Values(all)
}

// simplerSetups returns the setup without each of its settings.
func simplerSetups(s Setup) []Setup {
	all := slices.Repeat([]Setup{s}, 7)
	all[0].Hurried = false
	all[1].Disks = ""
	all[2].MemoryMiB = 0
	all[3].Zones = 0
	all[4].Workers = 0
	all[5].Distance = 0
	all[6].Undrained = false
	return all
}
