//go:build linux

package main

import (
	"math/rand/v2"
	"syscall"
	"time"

	"github.com/shoal-dev/shoal/test/processes/child"
)

// A story starts its clients, and returns when they should stop.
type story func(*service, *load) error

func stories() map[string]story {
	return map[string]story{
		"flood": flood, "spike": spike, "deploy": deploy, "kill": kill, "hotspot": hotspot, "attack": attack, "freeze": freeze,
		"rush": rush, "query": rush, "batch": batch, "loop": loop,
	}
}

// forStory returns the plan with the settings that a story needs.
func (p plan) forStory(name string) plan {
	switch name {
	case "rush":
		p.clientTimeout = time.Second
	case "query":
		p.clientTimeout, p.query = time.Second, 50*time.Millisecond
	case "batch", "loop":
		p.millicores = 0
	}
	return p
}

// capacity returns the requests a second that all handlers together have the CPU for.
func (p plan) capacity() int { return p.replicas * p.millicores / int(handlerDuration.Milliseconds()) }

func flood(s *service, l *load) error {
	l.retry(&l.paying, s.clients, s.anyURL)
	l.sleepUntil(s.length)
	return nil
}

func spike(s *service, l *load) error {
	l.pace(&l.paying, 6*s.capacity())
	l.sleepUntil(s.length / 2)
	return nil
}

// deploy lasts longer than planned if the replicas are slow to join and to leave.
func deploy(s *service, l *load) error {
	l.retry(&l.paying, s.clients, s.anyURL)
	l.sleepUntil(s.length / 6)
	if err := s.addReplica(); err != nil {
		return err
	}
	l.sleepUntil(s.length / 2)
	leaver := s.removeOldest()
	if err := child.Do(leaver.Process, "Stop", child.None{}); err != nil {
		return err
	}
	l.sleepUntil(s.length)
	return nil
}

func kill(s *service, l *load) error {
	l.retry(&l.paying, s.clients, s.anyURL)
	l.sleepUntil(s.length / 2)
	s.removeOldest().Kill()
	l.sleepUntil(s.length)
	return nil
}

func hotspot(s *service, l *load) error {
	l.retry(&l.paying, s.clients/s.replicas, func() string { return s.ready[0].url })
	l.pace(&l.paying, 20)
	l.sleepUntil(s.length)
	return nil
}

func attack(s *service, l *load) error {
	l.retry(&l.attacker, 300, s.anyURL)
	l.pace(&l.paying, 20)
	l.sleepUntil(20 * time.Second)
	return nil
}

func freeze(s *service, l *load) error {
	l.pace(&l.paying, 20)
	signal := func(replicas []*process, sig syscall.Signal, seconds time.Duration) {
		for _, p := range replicas {
			_ = p.Command.Process.Signal(sig) // the audit fails if the process has ended
		}
		sleep(s.ctx, seconds*time.Second)
	}
	for _, f := range []struct {
		replicas []*process
		seconds  time.Duration
	}{{s.ready[:1], 2}, {s.ready[1:2], 20}, {s.ready[:2], 5}} {
		signal(f.replicas, syscall.SIGSTOP, f.seconds)
		signal(f.replicas, syscall.SIGCONT, 5)
	}
	return nil
}

func rush(s *service, l *load) error {
	l.arrive(&l.paying, 2*s.capacity(), s.anyURL)
	l.sleepUntil(s.length / 4)
	return nil
}

func batch(s *service, l *load) error {
	if err := startBatch(s, l); err != nil {
		return err
	}
	l.sleepUntil(s.length / 4)
	return child.Do(s.ready[0].Process, "StopJob", child.None{})
}

func loop(s *service, l *load) (err error) {
	if err := startBatch(s, l); err != nil {
		return err
	}
	l.loop, err = child.Call[time.Duration, LoopRates](s.ready[0].Process, "Loop", s.length/8)
	if err != nil {
		return err
	}
	return child.Do(s.ready[0].Process, "StopJob", child.None{})
}

// startBatch starts a batch job on the first replica, and light traffic on all.
func startBatch(s *service, l *load) error {
	busy, healthy := s.ready[0], s.ready[1:]
	l.arrive(&l.besideJob, 20, func() string { return busy.url })
	l.arrive(&l.paying, 20, func() string { return healthy[rand.N(len(healthy))].url })
	return child.Do(busy.Process, "StartJob", s.busy)
}
