//go:build programs

package sidecar

import (
	"fmt"
	"io"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// A tierProxy is one of the balancers that the docs print for a tier of sidecars.
type tierProxy struct {
	name         string
	start        func(t *testing.T, sidecars []*sidecar, replacements ...string) *sidecar
	reloadSignal os.Signal
}

var tierProxies = []tierProxy{{"HAProxy", startBalancer, syscall.SIGUSR2}, {"nginx", startNginxBalancer, syscall.SIGHUP}}

// reload reloads a balancer, and waits until it has a new worker process.
func (p tierProxy) reload(t *testing.T, balancer *sidecar) {
	t.Helper()
	workers := func() string { return read(t, fmt.Sprintf("/proc/%d/task/%[1]d/children", balancer.process.Pid)) }
	before := workers()
	setup.Must(t, balancer.process.Signal(p.reloadSignal))
	program.AwaitTrue(t, "a new worker of "+p.name, func() bool { return workers() != before })
}

// restartAll restarts one sidecar after the other.
func restartAll(t *testing.T, sidecars []*sidecar, callers []*caller) {
	t.Helper()
	for _, s := range sidecars {
		setup.Must(t, s.stop(syscall.SIGTERM))
		s.start()
		awaitCluster(t, sidecars)
		awaitSuccesses(t, callers, 8) // HAProxy needs two health checks to notice the sidecar
	}
}

// This is the quick form of TestFaultsBehindBalancers, which also counts the failures.
func TestStreamsThroughATier(t *testing.T) {
	t.Parallel()
	sidecars := startSidecars(t, 3, callersRules)
	var balancers []*sidecar
	for _, p := range tierProxies {
		balancers = append(balancers, p.start(t, sidecars))
	}
	var callers []*caller
	for _, kind := range clientKinds {
		d := kind.start(t, kind.project(t))
		for i, p := range tierProxies {
			for range sidecars { // the balancer gives each of them one
				c := d.newClient(t, fields{"url": "http://" + balancers[i].api, "timeout": 3600})
				c.awaitStream()
				callers = append(callers, &caller{name: kind.name + " behind " + p.name, client: c})
			}
		}
	}

	callDuring(t, callers, func() {
		for i, p := range tierProxies {
			p.reload(t, balancers[i])
		}
		awaitSuccesses(t, callers, 5)
	})
	checkNoFailure(t, "a reload", callers)

	callDuring(t, callers, func() { restartAll(t, sidecars, callers) })
	checkNoFailure(t, "a rolling restart", callers)

	// nginx keeps offering the frozen sidecar, so only a caller that stays with another one gets so far.
	callDuring(t, callers, func() {
		setup.Must(t, sidecars[0].process.Signal(syscall.SIGSTOP))
		awaitSuccesses(t, callers, 12)
		setup.Must(t, sidecars[0].process.Signal(syscall.SIGCONT))
		awaitCluster(t, sidecars)
	})

	callDuring(t, callers, func() {
		_ = sidecars[1].stop(syscall.SIGKILL) // reports the signal
		awaitSuccesses(t, callers, 5)
	})
	for _, c := range callers {
		c.client.awaitStream()
	}
}

// A process that its platform freezes misses the end of its idle connections.
func TestFirstCallAfterAnIdleTimeout(t *testing.T) {
	t.Parallel()
	s := startSidecars(t, 1, "rules: {api: 100/day fixed}")[0]
	sidecars := []*sidecar{s, s, s}
	const timeouts = "proxy_read_timeout 4s; keepalive_timeout 4s; proxy_pass"
	balancers := []struct {
		name          string
		balancer      *sidecar
		passesUpgrade bool
	}{
		{"HAProxy", startBalancer(t, sidecars, " 40s", " 4s"), true},
		{"nginx", startNginxBalancer(t, sidecars, "proxy_pass", timeouts), true},
		{"nginx without the three lines", startNginxBalancer(t, sidecars, "proxy_pass", timeouts, "proxy_http_version", "#", "proxy_set_header", "#"), false},
	}
	var rows group
	defer rows.Wait()
	for _, kind := range clientKinds {
		d := kind.start(t, kind.project(t))
		for _, b := range balancers {
			rows.run(t, kind.name+"/"+b.name, func(t *testing.T) {
				address, open := startDeafRelay(t, b.balancer.api)
				c, charge := d.newClient(t, fields{"url": "http://" + address}), fields{"rule": "api", "key": t.Name()}
				program.AwaitTrue(t, "the expected protocol", func() bool { return c.usesStream() == b.passesUpgrade })
				c.take(charge).ok()
				program.AwaitTrue(t, "the balancer's timeout", func() bool { return open.Load() == 0 })
				c.take(charge).ok()
				if got := s.used(t, "api", t.Name()); got != 2 {
					t.Errorf("two calls have used %d tokens, want 2", got)
				}
			})
		}
	}
}

// startDeafRelay starts a TCP relay whose clients learn only from their next write that the server has
// closed a connection. open counts the connections that the server hasn't closed.
func startDeafRelay(t *testing.T, server string) (address string, open *atomic.Int64) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	setup.Must(t, err)
	t.Cleanup(func() { listener.Close() })
	open = new(atomic.Int64)
	relay := func(client net.Conn) {
		defer client.Close()
		upstream, err := net.Dial("tcp", server)
		if err != nil {
			return // shows as a failed call
		}
		defer upstream.Close()
		open.Add(1)
		go func() {
			io.Copy(client, upstream)
			upstream.Close()
			open.Add(-1)
		}()
		// Without the wrappers, io.Copy would splice the sockets, and Close would wait for it.
		io.Copy(struct{ io.Writer }{upstream}, struct{ io.Reader }{client})
	}
	go func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			go relay(client)
		}
	}()
	return listener.Addr().String(), open
}
