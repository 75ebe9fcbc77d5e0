package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/shoal-dev/shoal/test/bench/internal/testbed"
)

const startTimeout = 30 * time.Second

// A deployment is a number of sidecars, and the way to them.
type deployment struct {
	sidecars int
	// proxy returns the configuration of an HAProxy that listens at an address. Without it, the callers
	// ask the first sidecar.
	proxy func(address string, sidecars []sidecar) (string, error)
}

func deployments() map[string]deployment {
	return map[string]deployment{"direct": {1, nil}, "relay": {1, relayConfig}, "cluster": {3, nil}, "tier": {3, tierConfig}}
}

// sidecar has the addresses of one process.
type sidecar struct{ api, operations string }

// deploy builds the sidecar of a checkout, and starts the chosen deployments.
func (b *bench) deploy(ctx context.Context, checkout string) error {
	program := filepath.Join(b.dir, fmt.Sprint("shoal", len(b.shoal)))
	if err := command(ctx, "go", "build", "-C", filepath.Join(checkout, "cmd/shoal"), "-ldflags=-s", "-o", program, ".").Run(); err != nil {
		return err
	}
	for _, name := range b.deployments {
		d, ok := deployments()[name]
		if !ok {
			return fmt.Errorf("there is no deployment %q; see -help", name)
		}
		s := servers{deployment: name, checkout: checkout}
		sidecars, err := b.startSidecars(ctx, &s, program, d.sidecars)
		if err != nil {
			return err
		}
		s.address = sidecars[0].api
		if d.proxy != nil {
			if s.address, err = b.startProxy(ctx, &s, d, sidecars); err != nil {
				return err
			}
		}
		b.shoal = append(b.shoal, s)
	}
	return nil
}

func (b *bench) startSidecars(ctx context.Context, s *servers, program string, n int) (sidecars []sidecar, err error) {
	addresses, err := testbed.FreeAddresses(3 * n)
	if err != nil {
		return nil, err
	}
	apis, operations, peers := addresses[:n], addresses[n:2*n], addresses[2*n:]
	for i := range n {
		process := exec.CommandContext(ctx, program, "-rules", filepath.Join(b.dir, "rules.yaml"), "-no-token", "-listen", apis[i], "-ops", operations[i])
		// A single sidecar is a cluster too. Without SHOAL_BIND, it would refuse a -rule with a quota, and the
		// sidecar of an older checkout would take SHOAL_SNAPSHOTS=off for a directory.
		process.Env = append(os.Environ(), "SHOAL_BIND="+peers[i], "SHOAL_SEEDS="+strings.Join(peers, ","))
		if err := b.start(s, process); err != nil {
			return nil, err
		}
		sidecars = append(sidecars, sidecar{apis[i], operations[i]})
	}
	for _, address := range operations {
		if err := await(ctx, "http://"+address+"/readyz"); err != nil {
			return nil, fmt.Errorf("a sidecar isn't ready; check -rule: %w", err)
		}
	}
	return sidecars, nil
}

func (b *bench) startProxy(ctx context.Context, s *servers, d deployment, sidecars []sidecar) (address string, err error) {
	addresses, err := testbed.FreeAddresses(1)
	if err != nil {
		return "", err
	}
	config, err := d.proxy(addresses[0], sidecars)
	if err != nil {
		return "", err
	}
	file := filepath.Join(b.dir, fmt.Sprint("haproxy", len(b.shoal), ".cfg"))
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		return "", err
	}
	if err := b.start(s, command(ctx, "haproxy", "-db", "-n", "2000", "-f", file)); err != nil {
		return "", err
	}
	return addresses[0], await(ctx, "http://"+addresses[0]+"/openapi.yaml")
}

func relayConfig(address string, sidecars []sidecar) (string, error) {
	const config = `listen relay
    bind %s
    mode tcp
    timeout connect 2s
    timeout client 40s
    timeout server 40s
    server a %s
`
	return fmt.Sprintf(config, address, sidecars[0].api), nil
}

// tierConfig returns the configuration that the manual recommends.
func tierConfig(address string, sidecars []sidecar) (string, error) {
	file, err := os.ReadFile("../../deploy/tier/haproxy.cfg")
	if err != nil {
		return "", err
	}
	// The sidecars of all deployments run without TLS.
	config := regexp.MustCompile(`(default-server ssl| ssl crt) .*`).ReplaceAllString(string(file), "")
	replacements := []string{"bind :7480", "bind " + address}
	for i, s := range sidecars {
		_, port, _ := net.SplitHostPort(s.operations)
		printed := fmt.Sprintf("10.0.0.%d:7480", i+1)
		replacements = append(replacements, printed+" port 7481", s.api+" port "+port, printed, s.api)
	}
	config = strings.NewReplacer(replacements...).Replace(config)
	if strings.Contains(config, "10.0.0.") {
		return "", fmt.Errorf("HAProxy would call a host of the docs:\n%s", config)
	}
	return config, nil
}

// await waits until a URL answers with 200.
func await(ctx context.Context, url string) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	return testbed.Retry(ctx, func() error {
		response, err := http.Get(url)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if response.StatusCode != http.StatusOK {
			return errors.New(response.Status)
		}
		return nil
	})
}
