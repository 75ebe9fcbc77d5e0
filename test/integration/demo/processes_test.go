//go:build unix

package demo

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// replica is a process of "demo replica".
type replica struct {
	*program.Process
	url, gossip string
}

func startReplica(t *testing.T, path, name, seeds string) replica {
	t.Helper()
	p := program.Start(t, exec.Command(path, "replica", "-name", name, "-http", "127.0.0.1:0", "-bind", "127.0.0.1:0", "-seeds", seeds))
	r := replica{p, p.Printed(`(http://\S+),`), p.Printed(`gossip (\S+)\n`)}
	program.Await(t, func() error { return get(r.url + "/readyz").is(200) })
	return r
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
