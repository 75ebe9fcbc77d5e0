//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/test/bench/internal/testbed"
	"github.com/shoal-dev/shoal/test/processes/child"
)

// stateTimeout bounds the wait for a state of the replicas.
const stateTimeout = 3 * time.Minute

// service is the replicas with one limiter, and their load balancer.
type service struct {
	plan
	ctx      context.Context
	dir      string // has the journal and the logs
	settings Settings
	started  int      // replicas
	cleanups []func() // run in reverse order

	mu    sync.Mutex
	ready []*process // they get requests
}

type process struct {
	*child.Process
	url string
}

// play starts a service, plays a story, and compares the charges with the served requests.
func play(ctx context.Context, p plan, limiter string, work int, story story) (result, error) {
	dir, err := os.MkdirTemp(p.logs, limiter)
	if err != nil {
		return result{}, err
	}
	s := &service{plan: p, ctx: ctx, dir: dir}
	s.settings = Settings{Limiter: limiter, Rules: p.rules, Journal: filepath.Join(dir, "journal"), Work: work, Query: p.query}
	defer s.close()
	if err := s.start(); err != nil {
		return result{}, err
	}
	l := newLoad(s)
	err = story(s, l)
	l.stop()
	if err != nil {
		return result{}, err
	}
	if err := child.DoAll(s.children(), "Drain", child.Same(child.None{})); err != nil {
		return result{}, err
	}
	return s.audit(l)
}

func (s *service) start() error {
	if s.settings.Limiter == redisRate {
		server, address, err := testbed.StartRedis(s.ctx)
		if err != nil {
			return err
		}
		s.settings.Seeds, s.cleanups = []string{address}, append(s.cleanups, server.Kill)
	}
	for range s.replicas {
		if err := s.addReplica(); err != nil {
			return err
		}
	}
	if err := child.Do(s.ready[0].Process, "Prepare", child.None{}); err != nil {
		return err
	}
	_, err := s.awaitCalm()
	return err
}

// addReplica starts a replica, and sends it requests once it is ready.
func (s *service) addReplica() error {
	s.started++
	name := fmt.Sprint(s.settings.Limiter, "-", s.started)
	log, err := os.Create(filepath.Join(s.dir, name+".log"))
	if err != nil {
		return err
	}
	defer log.Close()
	p, err := s.startProcess(name, log)
	if err != nil {
		return err
	}
	addresses, err := testbed.FreeAddresses(1)
	if err != nil {
		return err
	}
	s.settings.Bind = addresses[0]
	url, err := child.Call[Settings, string](p, "Start", s.settings)
	if err != nil {
		return err
	}
	s.settings.Seeds = append(s.settings.Seeds, s.settings.Bind)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ready = append(s.ready, &process{p, url})
	return nil
}

// startProcess starts a process with the CPU limit of the plan, or else with one processor.
func (s *service) startProcess(name string, log *os.File) (*child.Process, error) {
	options := child.Options{Stderr: log}
	if s.millicores == 0 {
		options.Env = []string{"GOMAXPROCS=1"}
	}
	p, err := child.StartWith(s.ctx, name, options)
	if err != nil {
		return nil, err
	}
	if s.millicores > 0 {
		var cgroup string
		cgroup, err = testbed.LimitCPU(p.Command.Process.Pid, s.millicores)
		s.cleanups = append(s.cleanups, func() { _ = os.Remove(cgroup) })
	}
	s.cleanups = append(s.cleanups, p.Kill)
	return p, err
}

// removeOldest takes a replica out of the load balancer.
func (s *service) removeOldest() *process {
	s.mu.Lock()
	defer s.mu.Unlock()
	oldest := s.ready[0]
	s.ready = s.ready[1:]
	return oldest
}

// anyURL is the load balancer.
func (s *service) anyURL() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ready[rand.N(len(s.ready))].url
}

func (s *service) children() (all []*child.Process) {
	for _, p := range s.ready {
		all = append(all, p.Process)
	}
	return all
}

// awaitCalm waits until the replicas know each other, and have had nothing to send for a second.
func (s *service) awaitCalm() (states []State, err error) {
	ctx, cancel := context.WithTimeoutCause(s.ctx, stateTimeout, errors.New("the replicas don't calm down"))
	defer cancel()
	isBusy := func(state State) bool { return state.IsBusy || state.Members != 0 && state.Members != len(s.ready) }
	for lastBusy := time.Now(); time.Since(lastBusy) < time.Second; sleep(ctx, 200*time.Millisecond) {
		states, err = child.CallAll[child.None, State](s.children(), "State", child.Same(child.None{}))
		if err := errors.Join(err, context.Cause(ctx)); err != nil {
			return nil, fmt.Errorf("%w: %+v", err, states)
		}
		if slices.ContainsFunc(states, isBusy) {
			lastBusy = time.Now()
		}
	}
	return states, nil
}

func (s *service) close() {
	for _, cleanup := range slices.Backward(s.cleanups) {
		cleanup()
	}
	if s.logs == "" {
		_ = os.RemoveAll(s.dir)
	}
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
