// Package testbed has what the benchmarks need around their processes: a Redis server, ports and
// CPU limits.
package testbed

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"

	"github.com/shoal-dev/shoal/test/processes/child"
)

// RedisProgram is the name of the Redis server on the PATH.
const RedisProgram = "redis-server"

// StartRedis starts a server that writes no files, and returns its address. It ends with ctx.
func StartRedis(ctx context.Context) (*child.Process, string, error) {
	return StartRedisWith(ctx, "--port")
}

// StartRedisWith is like StartRedis, with further flags. portFlag is --port or --tls-port.
func StartRedisWith(ctx context.Context, portFlag string, flags ...string) (*child.Process, string, error) {
	addresses, err := FreeAddresses(1)
	if err != nil {
		return nil, "", err
	}
	_, port, err := net.SplitHostPort(addresses[0])
	if err != nil {
		return nil, "", err
	}
	args := append([]string{portFlag, port, "--bind", "127.0.0.1", "--save", "", "--appendonly", "no", "--daemonize", "no"}, flags...)
	c := exec.CommandContext(ctx, RedisProgram, args...)
	c.Dir, c.Stderr = os.TempDir(), os.Stderr
	if err := c.Start(); err != nil {
		return nil, "", fmt.Errorf("%w; install %s from your system's packages", err, RedisProgram)
	}
	p := &child.Process{Name: RedisProgram, Command: c}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	return p, addresses[0], Retry(ctx, func() error { // the clients don't try again
		conn, err := net.Dial("tcp", addresses[0])
		if err == nil {
			err = conn.Close()
		}
		return err
	})
}

// FreeAddresses returns n addresses on loopback that no program listens to.
func FreeAddresses(n int) (addresses []string, err error) {
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer l.Close() // at the end, so that all ports differ
		addresses = append(addresses, l.Addr().String())
	}
	return addresses, nil
}

// LimitCPU gives a process a CPU limit with a period of 100 ms, as Kubernetes does. It needs root.
// Remove the directory of the cgroup after the process has ended.
func LimitCPU(pid, millicores int) (dir string, err error) {
	root, file, quota := "/sys/fs/cgroup/cpu", "cpu.cfs_quota_us", strconv.Itoa(millicores*100)
	weightFile := "cpu.shares"
	if _, err := os.Stat(filepath.Join(root, file)); err != nil { // cgroup v2
		root, file, quota = "/sys/fs/cgroup", "cpu.max", quota+" 100000"
		weightFile = "cpu.weight"
	}
	dir = filepath.Join(root, fmt.Sprint("shoal-bench-", pid))
	if err := os.Mkdir(dir, 0o755); err != nil {
		return "", fmt.Errorf("a CPU limit needs root and cgroups: %w", err)
	}
	return dir, errors.Join(
		os.WriteFile(filepath.Join(dir, file), []byte(quota), 0),
		os.WriteFile(filepath.Join(dir, weightFile), []byte("10000"), 0), // so that it gets its quota on a busy machine
		os.WriteFile(filepath.Join(dir, "cgroup.procs"), []byte(strconv.Itoa(pid)), 0),
	)
}

// Retry calls do until do succeeds or ctx is done.
func Retry(ctx context.Context, do func() error) error {
	for {
		err := do()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", context.Cause(ctx), err)
		case <-time.After(10 * time.Millisecond):
		}
	}
}
