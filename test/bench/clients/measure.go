package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
)

// A job tells a program in the directory callers what to do. That program runs the job twice, to warm up
// and to be measured, and prints a sample after each run.
type job struct {
	System    string  `json:"system"`
	Client    string  `json:"client"`
	Address   string  `json:"address"`
	Operation string  `json:"operation"`
	Callers   int     `json:"callers"`
	Keys      int     `json:"keys"`
	KeySize   int     `json:"key_size"`
	Seconds   float64 `json:"seconds"`
}

// A sample is one measurement. Times are in seconds.
type sample struct {
	Operations, Seconds, CPU float64
	serverCPU                float64
}

// A round has one sample of each system.
type round struct {
	shoal  []sample // one for each element of bench.shoal
	rivals []sample
}

func (b *bench) measureRounds(ctx context.Context, r row) (rounds []round, err error) {
	rivals := []string{"redis"}
	if r.client == "Node.js" {
		rivals = append(rivals, "redis-pipelined")
	}
	for range b.rounds {
		n := len(b.shoal)
		samples := make([]sample, n+len(rivals))
		for _, i := range rand.Perm(len(samples)) {
			if i < n {
				samples[i], err = b.measure(ctx, r, "shoal", b.shoal[i])
			} else {
				samples[i], err = b.measure(ctx, r, rivals[i-n], b.redis)
			}
			if err != nil {
				return nil, err
			}
		}
		rounds = append(rounds, round{samples[:n], samples[n:]})
	}
	return rounds, nil
}

func (b *bench) measure(ctx context.Context, r row, system string, servers servers) (s sample, err error) {
	text, _ := json.Marshal(job{system, r.client, servers.address, r.operation, r.callers, b.keys, b.keySize, b.time.Seconds()})
	caller := command(ctx, "python3", filepath.Join(b.dir, "caller.py"), string(text))
	if r.client == "Node.js" {
		caller = command(ctx, "node", filepath.Join(b.dir, "caller.mjs"), string(text), filepath.Join(servers.checkout, "clients/node"))
	}
	caller.Env = append(os.Environ(), "PYTHONPATH="+filepath.Join(servers.checkout, "clients/python"), "PYTHONPYCACHEPREFIX="+b.dir)
	out, err := caller.StdoutPipe()
	if err != nil {
		return s, err
	}
	if err := caller.Start(); err != nil {
		return s, err
	}
	samples := json.NewDecoder(out)
	warmErr := samples.Decode(&s)
	before, beforeErr := servers.cpu()
	sampleErr := samples.Decode(&s)
	after, afterErr := servers.cpu()
	s.serverCPU = after - before
	if err := errors.Join(caller.Wait(), warmErr, beforeErr, sampleErr, afterErr); err != nil {
		return s, fmt.Errorf("%s: %w", system, err)
	}
	return s, nil
}
