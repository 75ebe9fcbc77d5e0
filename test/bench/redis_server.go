package main

import (
	"context"
	"os/exec"

	"github.com/shoal-dev/shoal/test/bench/internal/testbed"
	"github.com/shoal-dev/shoal/test/processes/child"
)

// redisServer starts a Redis server that writes no files.
type redisServer struct{}

// missing returns an explanation if the program isn't installed.
func (redisServer) missing() string {
	if _, err := exec.LookPath(testbed.RedisProgram); err != nil {
		return testbed.RedisProgram + " is not installed"
	}
	return ""
}

func (redisServer) launch(ctx context.Context) ([]*child.Process, string, error) {
	server, address, err := testbed.StartRedis(ctx)
	if server == nil {
		return nil, "", err
	}
	return []*child.Process{server}, address, err
}
