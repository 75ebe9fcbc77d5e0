package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"
)

const (
	replicas = 5
	staying  = 3 // replicas that run the whole time; they come first
)

// soak is one run of the test.
type soak struct {
	interval, duration time.Duration
	rate               int
	out                io.Writer

	secret    []byte
	began     time.Time
	processes [replicas]*process
	replaced  []time.Duration // times since began
}

// process is the process of a replica.
type process struct {
	name    string
	command *exec.Cmd
	input   io.Closer
	ended   chan struct{} // closed at the end of the output

	mu      sync.Mutex
	samples []sample
	arrived []time.Time     // the time of each sample
	times   []time.Duration // the same, since the run began; see trim
}

// run starts the replicas, replaces some of them again and again, and ends all.
func (s *soak) run(ctx context.Context) error {
	s.secret = make([]byte, 32)
	_, _ = rand.Read(s.secret)
	defer s.end()
	for i := range s.processes {
		if err := s.start(ctx, i); err != nil {
			return err
		}
	}
	s.began = time.Now()
	fmt.Fprintf(s.out, "%d replicas are ready; the test takes %v\n", replicas, s.duration)
	next := time.NewTicker(s.interval)
	defer next.Stop()
	for end := time.After(s.duration); ; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-end:
			return nil
		case <-next.C:
			if err := s.replace(ctx); err != nil {
				return err
			}
		}
	}
}

// replace stops or kills a replica, in turn, and starts a new process with the same name.
func (s *soak) replace(ctx context.Context) error {
	n := len(s.replaced)
	i := staying + n/2%(replicas-staying)
	signal := syscall.SIGTERM
	if n%2 == 1 {
		signal = syscall.SIGKILL
	}
	s.replaced = append(s.replaced, time.Since(s.began))
	old := s.processes[i]
	_ = old.command.Process.Signal(signal)
	<-old.ended
	if err := old.command.Wait(); err != nil && signal == syscall.SIGTERM {
		return fmt.Errorf("%s: %w", old.name, err)
	}
	return s.start(ctx, i)
}

// start starts a replica and waits until the replica is ready.
func (s *soak) start(ctx context.Context, i int) error {
	program, err := os.Executable()
	if err != nil {
		return err
	}
	p := &process{name: fmt.Sprint("replica-", i), command: exec.CommandContext(ctx, program, replicaCommand), ended: make(chan struct{})}
	p.command.Stderr = os.Stderr
	input, err := p.command.StdinPipe()
	if err != nil {
		return err
	}
	output, err := p.command.StdoutPipe()
	if err != nil {
		return err
	}
	if err := p.command.Start(); err != nil {
		return err
	}
	p.input, s.processes[i] = input, p
	go p.read(output)
	if err := json.NewEncoder(input).Encode(options{Name: p.name, Seeds: s.seeds(i), Secret: s.secret, Rate: s.rate}); err != nil {
		return err
	}
	return p.waitReady(ctx)
}

// seeds returns the gossip addresses of the staying replicas, except replica i.
func (s *soak) seeds(i int) (seeds []string) {
	for j, p := range s.processes[:staying] {
		if p != nil && j != i {
			seeds = append(seeds, p.last().Gossip)
		}
	}
	return seeds
}

// read collects the samples of the replica.
func (p *process) read(output io.Reader) {
	defer close(p.ended)
	for lines := bufio.NewScanner(output); lines.Scan(); {
		var now sample
		if json.Unmarshal(lines.Bytes(), &now) != nil {
			continue
		}
		p.mu.Lock()
		p.samples, p.arrived = append(p.samples, now), append(p.arrived, time.Now())
		p.mu.Unlock()
	}
}

// last returns the last sample, or the zero sample.
func (p *process) last() sample {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.samples) == 0 {
		return sample{}
	}
	return p.samples[len(p.samples)-1]
}

var errNotReady = errors.New("not ready within a minute")

func (p *process) waitReady(ctx context.Context) error {
	for began := time.Now(); time.Since(began) < time.Minute; {
		if p.last().Ready {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-p.ended:
			return fmt.Errorf("%s has ended", p.name)
		case <-time.After(50 * time.Millisecond):
		}
	}
	return fmt.Errorf("%s: %w", p.name, errNotReady)
}

// end ends all replicas.
func (s *soak) end() {
	for _, p := range s.processes {
		if p != nil {
			_ = p.input.Close()
		}
	}
	for _, p := range s.processes {
		if p != nil {
			<-p.ended
			_ = p.command.Wait()
			p.trim(s.began, s.duration)
		}
	}
}

// trim removes samples from before and after the run. The process must have ended.
func (p *process) trim(began time.Time, duration time.Duration) {
	all := p.samples
	p.samples = nil
	for i, now := range all {
		if at := p.arrived[i].Sub(began); at >= 0 && at <= duration {
			p.samples, p.times = append(p.samples, now), append(p.times, at)
		}
	}
}
