package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/shoal-dev/shoal/test/bench/internal/testbed"
)

// bench holds the servers, which run for all rows.
type bench struct {
	options
	dir       string // temporary; has the callers with their packages, and the rules
	redis     servers
	shoal     []servers // one for each deployment and checkout
	processes []*exec.Cmd
}

// servers are the processes that serve one system, and the address that its clients call.
type servers struct {
	address   string
	processes []*exec.Cmd

	deployment, checkout string // of Shoal
}

// newBench starts the servers. Call close even after an error.
func newBench(ctx context.Context, o options) (b *bench, err error) {
	b = &bench{options: o}
	if b.dir, err = os.MkdirTemp("", "shoal-bench-"); err != nil {
		return b, err
	}
	if err := b.install(ctx); err != nil {
		return b, err
	}
	redis, address, err := testbed.StartRedis(ctx)
	if redis != nil {
		b.redis = servers{address: address, processes: []*exec.Cmd{redis.Command}}
		b.processes = append(b.processes, redis.Command)
	}
	if err != nil {
		return b, err
	}
	for _, checkout := range o.checkouts {
		if err := b.deploy(ctx, checkout); err != nil {
			return b, fmt.Errorf("%s: %w", checkout, err)
		}
	}
	return b, nil
}

// install fills b.dir.
func (b *bench) install(ctx context.Context) error {
	rules := fmt.Sprintf("rules:\n  api: %s\n  exports: 1000 concurrent\n", b.rule)
	return errors.Join(
		os.CopyFS(b.dir, os.DirFS("clients/callers")),
		os.WriteFile(filepath.Join(b.dir, "rules.yaml"), []byte(rules), 0o600),
		command(ctx, "npm", "ci", "--prefix", b.dir, "--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline", "--silent").Run(),
	)
}

// start starts a server, which runs until close.
func (b *bench) start(s *servers, server *exec.Cmd) error {
	if err := server.Start(); err != nil {
		return err
	}
	s.processes, b.processes = append(s.processes, server), append(b.processes, server)
	return nil
}

// cpu returns the seconds of CPU time that the servers have used so far.
func (s servers) cpu() (seconds float64, err error) {
	for _, p := range s.processes {
		used, err := testbed.ProcessCPU(p.Process.Pid)
		if err != nil {
			return 0, err
		}
		seconds += used.Seconds()
	}
	return seconds, nil
}

func (b *bench) close() {
	for _, p := range b.processes {
		_ = p.Process.Kill()
		_ = p.Wait()
	}
	_ = os.RemoveAll(b.dir)
}

// command returns a command whose errors go to the terminal.
func command(ctx context.Context, name string, args ...string) *exec.Cmd {
	c := exec.CommandContext(ctx, name, args...)
	c.Stderr = os.Stderr
	return c
}
