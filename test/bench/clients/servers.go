package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/shoal-dev/shoal/test/bench/internal/testbed"
)

// bench holds the servers, which run for all rows.
type bench struct {
	options
	dir       string // temporary; has the callers with their packages, and the rules
	redis     servers
	clusters  []servers // one for each element of options.sidecars
	processes []*exec.Cmd
}

// servers are the processes that serve one system, and the address of the first.
type servers struct {
	address   string
	processes []*exec.Cmd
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
		b.redis = servers{address, []*exec.Cmd{redis.Command}}
		b.processes = append(b.processes, redis.Command)
	}
	if err != nil {
		return b, err
	}
	for _, size := range o.sidecars {
		cluster, err := b.startSidecars(ctx, size)
		if err != nil {
			return b, err
		}
		b.clusters = append(b.clusters, cluster)
	}
	return b, nil
}

// install fills b.dir.
func (b *bench) install(ctx context.Context) error {
	rules := fmt.Sprintf("rules:\n  api: %s\n  exports: 1000 concurrent\n", b.rule)
	err := errors.Join(
		os.CopyFS(b.dir, os.DirFS("clients/callers")),
		os.WriteFile(filepath.Join(b.dir, "rules.yaml"), []byte(rules), 0o600),
		command(ctx, "npm", "ci", "--prefix", b.dir, "--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline", "--silent").Run(),
	)
	if err != nil || b.sidecarProgram != "" {
		return err
	}
	b.sidecarProgram = filepath.Join(b.dir, "shoal")
	return command(ctx, "go", "build", "-C", "../../cmd/shoal", "-o", b.sidecarProgram, ".").Run()
}

func (b *bench) startSidecars(ctx context.Context, n int) (s servers, err error) {
	addresses, err := testbed.FreeAddresses(3 * n)
	if err != nil {
		return s, err
	}
	apis, operations, peers := addresses[:n], addresses[n:2*n], addresses[2*n:]
	for i := range n {
		sidecar := exec.CommandContext(ctx, b.sidecarProgram, "-rules", filepath.Join(b.dir, "rules.yaml"), "-no-token", "-listen", apis[i], "-ops", operations[i])
		if n > 1 {
			sidecar.Env = append(os.Environ(), "SHOAL_BIND="+peers[i], "SHOAL_SEEDS="+strings.Join(peers, ","))
		}
		if err := sidecar.Start(); err != nil {
			return s, err
		}
		s.processes, b.processes = append(s.processes, sidecar), append(b.processes, sidecar)
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	for _, address := range operations {
		if err := testbed.Retry(ctx, func() error { return checkReady(address) }); err != nil {
			return s, fmt.Errorf("a sidecar isn't ready; check -rule: %w", err)
		}
	}
	s.address = apis[0]
	return s, nil
}

func checkReady(address string) error {
	response, err := http.Get("http://" + address + "/readyz")
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return errors.New(response.Status)
	}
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
