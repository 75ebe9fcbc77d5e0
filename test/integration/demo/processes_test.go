//go:build unix

package demo

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// replica is a process of "demo replica".
type replica struct {
	*program.Process
	url, gossip string
}

func startReplica(t *testing.T, path, name, seeds string, flags ...string) replica {
	t.Helper()
	args := []string{"replica", "-name", name, "-http", "127.0.0.1:0", "-bind", "127.0.0.1:0", "-seeds", seeds}
	p := program.Start(t, exec.Command(path, append(args, flags...)...))
	r := replica{p, p.Printed(`(http://\S+),`), p.Printed(`gossip (\S+)\n`)}
	program.Await(t, func() error { return get(r.url + "/readyz").is(200) })
	return r
}

// reachesOwners reports whether the replica gets decisions from the owners of 20 keys.
func (r replica) reachesOwners() bool {
	for key := range 20 {
		answer := get(fmt.Sprintf("%s/try?limit=1/second&key=%d&cost=0", r.url, key))
		if answer.status != 200 || !strings.Contains(answer.body, `"degraded":false`) {
			return false
		}
	}
	return true
}

// Two processes form a cluster if one of them has the gossip address of the other.
func TestRunReplicas(t *testing.T) {
	const longTimeout = "-request-timeout=10s" // the owner decides even on a busy machine
	path := program.BuildDemo(t)
	a := startReplica(t, path, "a", "", longTimeout)
	b := startReplica(t, path, "b", a.gossip, longTimeout, "-trusted-proxies", "127.0.0.0/8,::1")
	get(b.url+"/healthz").want(t, 200)
	b.Printed(`(ready: 2 replicas, owns)`)
	program.AwaitTrue(t, "a and b to agree", func() bool { return get(a.url+"/cluster").body == get(b.url+"/cluster").body })
	program.AwaitTrue(t, "both to reach all owners", func() bool { return a.reachesOwners() && b.reachesOwners() })
	get(a.url+"/resource/test").want(t, 200)
	get(b.url+"/resource/test").want(t, 429)
	// Only b trusts X-Forwarded-For from this address.
	get(b.url+"/resource/test", "X-Forwarded-For", "192.0.2.1").want(t, 200)
	get(a.url+"/resource/test", "X-Forwarded-For", "192.0.2.2").want(t, 429)

	interrupt(t, b.Process)
	awaitMembers(t, 1, a.url)
	interrupt(t, a.Process)
}

// Three replicas each have a process. One replica is killed while it holds slots.
func TestSeparateProcesses(t *testing.T) {
	path := program.BuildDemo(t)
	a := startReplica(t, path, "a", "")
	b := startReplica(t, path, "b", a.gossip)
	c := startReplica(t, path, "c", a.gossip)
	awaitMembers(t, 3, a.url, b.url, c.url)

	get(a.url+"/resource/test").want(t, 200)
	for _, r := range []replica{b, c, a} {
		get(r.url+"/resource/test").want(t, 429)
	}

	users := []string{"dora", "ed", "flo", "gus"} // b owns only some of them
	awaitSlots := func(status int) {
		t.Helper()
		for _, user := range users {
			program.Await(t, func() error { return get(a.url + "/slow?ms=0&user=" + user).is(status) })
			program.Await(t, func() error { return get(c.url + "/slow?ms=0&user=" + user).is(status) })
		}
	}
	for _, user := range users {
		holdSlots(t.Context(), t, b.url, user)
	}
	awaitSlots(429)

	_ = b.Stop(os.Kill)
	for key := range 100 {
		for _, url := range []string{a.url, c.url} {
			get(fmt.Sprint(url, "/try?limit=1000/hour&key=", key)).want(t, 200)
		}
	}
	awaitMembers(t, 2, a.url, c.url)
	awaitSlots(200)

	b = startReplica(t, path, "b", a.gossip)
	awaitMembers(t, 3, a.url, b.url, c.url)
	for _, p := range []*program.Process{a.Process, b.Process, c.Process} {
		if err := p.Stop(syscall.SIGTERM); err != nil {
			t.Errorf("Stop(SIGTERM) = %v, want a clean exit", err)
		}
	}
}
