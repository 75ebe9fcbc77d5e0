package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"

	"github.com/shoal-dev/shoal/test/processes/child"
)

// redisServer starts a Redis server that writes no files.
type redisServer struct{}

const redisProgram = "redis-server"

// missing returns an explanation if the program isn't installed.
func (redisServer) missing() string {
	if _, err := exec.LookPath(redisProgram); err != nil {
		return redisProgram + " is not installed"
	}
	return ""
}

func (redisServer) launch(ctx context.Context) (*child.Process, string, error) {
	addresses, err := freeAddresses(1)
	if err != nil {
		return nil, "", err
	}
	_, port, err := net.SplitHostPort(addresses[0])
	if err != nil {
		return nil, "", err
	}
	c := exec.CommandContext(ctx, redisProgram, "--port", port, "--bind", "127.0.0.1", "--save", "", "--appendonly", "no", "--daemonize", "no")
	c.Dir, c.Stderr = os.TempDir(), os.Stderr
	if err := c.Start(); err != nil {
		return nil, "", fmt.Errorf("%w; install %s from your system's packages", err, redisProgram)
	}
	p := &child.Process{Name: redisProgram, Command: c}
	ctx, cancel := context.WithTimeout(ctx, connectTime)
	defer cancel()
	return p, addresses[0], retry(ctx, func() error { // the clients don't try again
		conn, err := net.Dial("tcp", addresses[0])
		if err == nil {
			err = conn.Close()
		}
		return err
	})
}

// freeAddresses returns n addresses on loopback that no program listens to.
func freeAddresses(n int) (addresses []string, err error) {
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
