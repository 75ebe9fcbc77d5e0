//go:build linux

package main

import (
	"syscall"
	"time"

	"github.com/shoal-dev/shoal/test/processes/child"
)

// A story starts its clients, and returns when they should stop.
type story func(*service, *load) error

func stories() map[string]story {
	return map[string]story{
		"flood": flood, "spike": spike, "deploy": deploy, "kill": kill, "hotspot": hotspot, "attack": attack, "freeze": freeze,
	}
}

func flood(s *service, l *load) error {
	l.retry(&l.paying, s.clients, s.anyURL)
	l.sleepUntil(s.length)
	return nil
}

func spike(s *service, l *load) error {
	const perMillicore = 2 // requests a second; six times what the handlers can do
	l.pace(&l.paying, perMillicore*s.millicores*s.replicas)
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
