package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/leak"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/internal/testutil/size"
)

// output has the text that a program has written so far.
type output struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (o *output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.Write(b)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}

// process is a run of the program in this process.
type process struct {
	t              *testing.T
	stdout, stderr output
	interrupt      context.CancelFunc
	exit           chan int
}

func startProcess(t *testing.T, args ...string) *process {
	ctx, cancel := context.WithCancel(context.Background())
	p := &process{t: t, interrupt: cancel, exit: make(chan int, 1)}
	go func() { p.exit <- run(ctx, args, &p.stdout, &p.stderr) }()
	return p
}

// waitFor waits until the output matches a pattern, and returns the submatches.
func (p *process) waitFor(pattern string) (match []string) {
	p.t.Helper()
	re := regexp.MustCompile(pattern)
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	err := pollUntil(ctx, func() bool { match = re.FindStringSubmatch(p.stdout.String()); return match != nil })
	if err != nil {
		p.t.Fatalf("no %s in %q; %q", pattern, p.stdout.String(), p.stderr.String())
	}
	return match
}

// stop interrupts the program. The exit code must be 0.
func (p *process) stop() {
	p.t.Helper()
	p.interrupt()
	select {
	case code := <-p.exit:
		if code != 0 {
			p.t.Errorf("exit code = %d, want 0; stderr: %s", code, p.stderr.String())
		}
	case <-time.After(waitTimeout):
		p.t.Errorf("the program runs on")
	}
}

// reachesOwners reports whether a replica gets decisions from the owners of 20 keys.
func (c client) reachesOwners(url string) bool {
	for key := range 20 {
		a := c.get(fmt.Sprintf("%s/try?limit=1/second&key=%d&cost=0", url, key))
		if a.status != 200 || !strings.Contains(a.body, `"degraded":false`) {
			return false
		}
	}
	return true
}

func TestRunDemo(t *testing.T) {
	t.Parallel()
	p := startProcess(t, "-listen", "127.0.0.1:0", "-replicas", "2")
	front := p.waitFor(`load balancer +(http://\S+)`)[1]
	p.waitFor(`replica-2 +http://.*gossip`)
	curls := p.waitFor(`(?s)curl.*curl.*curl.*Ctrl-C`)[0]
	if !strings.Contains(curls, strings.TrimPrefix(front, "http://")) {
		t.Errorf("the curl lines have another address than %s:\n%s", front, curls)
	}
	c := newClient(t, "")
	wantStatus(t, c.get(front+"/readyz"), 200)
	wantStatus(t, c.get(p.waitFor(`dashboard +(http://\S+/_shoal/)`)[1]), 200)
	wantStatus(t, c.get(front+"/_shoal/api/nothing"), 404)

	load := startProcess(t, "load", "-target", front, "-rate", "200", "-keys", "3", "-limit", "20/second", "-duration", "300ms")
	load.waitFor(`admitted over the limit: 0`)
	load.stop()

	idle := idleConnection(t, strings.TrimPrefix(front, "http://"))
	p.stop()
	if _, err := io.ReadAll(idle); err != nil {
		t.Errorf("ReadAll(idle connection) = %v, want the balancer to close the connection", err)
	}
}

// idleConnection returns a connection on which a server has answered one request.
func idleConnection(t *testing.T, address string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	setup.Must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(waitTimeout))
	fmt.Fprintf(conn, "GET /healthz HTTP/1.1\r\nHost: %s\r\n\r\n", address)
	if _, err := conn.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	return conn
}

func TestDefaultPortIsTaken(t *testing.T) {
	size.Long(t)
	t.Parallel()
	if taken, err := net.Listen("tcp", "127.0.0.1:8080"); err == nil { // or another program has it
		defer taken.Close()
	}
	p := startProcess(t, "-replicas", "1")
	defer p.stop()
	wantStatus(t, newClient(t, "").get(p.waitFor(`dashboard +(http://\S+/_shoal/)`)[1]), 200)
}

// Two processes form a cluster if one of them has the gossip address of the other.
func TestRunReplicas(t *testing.T) {
	size.Long(t)
	t.Parallel()
	c := newClient(t, "")
	const address = `replica \S+: (http://\S+), gossip (\S+)`
	a := startProcess(t, "replica", "-name", "a", "-http", "127.0.0.1:0", "-bind", "127.0.0.1:0", "-request-timeout", longTimeout.String())
	first := a.waitFor(address)
	b := startProcess(t, "replica", "-name", "b", "-http", "127.0.0.1:0", "-bind", "127.0.0.1:0", "-request-timeout", longTimeout.String(),
		"-seeds", first[2], "-trusted-proxies", "127.0.0.0/8,::1")
	second := b.waitFor(address)
	wantStatus(t, c.get(second[1]+"/healthz"), 200)
	b.waitFor(`ready: 2 replicas, owns`)
	eventually(t, "a and b agree", func() bool {
		return c.get(first[1]+"/cluster").body == c.get(second[1]+"/cluster").body
	})
	eventually(t, "both reach all owners", func() bool {
		return c.reachesOwners(first[1]) && c.reachesOwners(second[1])
	})
	wantStatus(t, c.get(first[1]+"/resource/test"), 200)
	wantStatus(t, c.get(second[1]+"/resource/test"), 429)
	// Only b trusts X-Forwarded-For from this address.
	wantStatus(t, c.get(second[1]+"/resource/test", "X-Forwarded-For: 192.0.2.1"), 200)
	wantStatus(t, c.get(first[1]+"/resource/test", "X-Forwarded-For: 192.0.2.2"), 429)

	b.stop()
	eventually(t, "a is the only member", func() bool {
		var view clusterView
		c.get(first[1]+"/cluster").json(t, &view)
		return len(view.Members) == 1
	})
	a.stop()
}

// An error is one line on standard error, and an exit code.
func TestErrors(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	setup.Must(t, err)
	defer taken.Close()
	used := taken.Addr().String()
	_, usedPort, _ := net.SplitHostPort(used)
	for _, tt := range []struct {
		args string
		code int
		want string // in the one line on standard error
	}{
		{"-replicas 0", 2, "-replicas 0 is not between 1 and"},
		{"-replicas 1000", 2, "-replicas 1000 is not between 1 and"},
		{"-replicas x", 2, `invalid value "x" for flag -replicas: must be a whole number`},
		{"-listen nonsense", 2, `-listen: "nonsense" is not host:port`},
		{"-listen :http", 2, `-listen: ":http" has the port "http"`},
		{"-listen 127.0.0.1:65535", 2, "not enough ports"},
		{"-listen " + used, 1, "-listen: the load balancer needs port " + usedPort + ", which is in use; choose another -listen, or port 0"},
		{"-bogus", 2, "-bogus"},
		{"serve", 2, `unexpected argument "serve"`},
		{"-v replica", 2, `unexpected argument "replica"`},
		{"replica more", 2, `unexpected argument "more"`},
		{"replica -http nonsense", 2, `-http: "nonsense" is not host:port`},
		{"replica -http " + used, 1, "-http: the replica needs port " + usedPort + ", which is in use; choose another -http"},
		{"replica -http 127.0.0.1:0 -bind " + used, 1, "listen tcp " + used + ": bind: "},
		{"replica -bind nonsense", 2, `-bind: "nonsense" is not host:port`},
		{"replica -bind 0.0.0.0:0", 2, "use -secret-file"},
		{"replica -bind 0.0.0.0:0", 2, "-bind: 0.0.0.0:0 is reachable"},
		{"replica -bind= -seeds 127.0.0.1:7946", 2, "-seeds: a standalone replica"},
		{"replica -seeds 127.0.0.1:x", 2, `-seeds[0]: "127.0.0.1:x"`},
		{"replica -advertise here", 2, "-advertise: "},
		{"replica -name ü", 2, "-name: "},
		{"replica -request-timeout 1ms", 2, "-request-timeout: 1ms is not between"},
		{"replica -linger -1s", 2, "-linger -1s is not between 0s and"},
		{"replica -linger 1h", 2, "-linger 1h0m0s is not between 0s and"},
		{"replica -mysql nonsense", 2, `-mysql: want user:password@tcp(host:port)/database`},
		{"-mysql root@tcp(127.0.0.1:3306)/", 2, `the name of the database is missing`},
		{"replica -trusted-proxies 10.0.0.0/33", 2, `-trusted-proxies: "10.0.0.0/33" is not a network`},
		{"replica -trusted-proxies 10.0.0.1,everybody", 2, `-trusted-proxies: "everybody"`},
		{"load -rate 0", 2, "-rate 0 is not between 1 and"},
		{"load -rate much", 2, `invalid value "much" for flag -rate: must be a whole number`},
		{"load -skew much", 2, `for flag -skew: must be a number`},
		{"load -duration 5", 2, `for flag -duration: must be a number with a unit, as in`},
		{"-v=perhaps", 2, `for -v: must be true or false`},
		{"load -keys 0", 2, "-keys 0 is not between 1 and"},
		{"load -skew -1", 2, "-skew -1 is not between 0"},
		{"load -duration 1h", 2, "-duration 1h0m0s is not"},
		{"load -limit ten", 2, `-limit: `},
		{"load -limit 2/concurrent", 2, `-limit: `},
		{"load -limit 5/day;2/calendar", 2, `-limit: `},
		{"load -target 127.0.0.1:8080", 2, `-target "127.0.0.1:8080" must be a URL such as http://`},
		{"load -target http://127.0.0.1/test", 2, "put the path in -route"},
		{"load -target http://example.com", 2, "use -any-host"},
		{"load -target http://192.0.2.1:80", 2, "use -any-host"},
		{"load -target http://127.0.0.1:99999", 2, "-target: "},
		{"load -route test", 2, `-route "test" doesn't begin with a slash`},
		{"load -route /test -keys 2", 2, "-keys 2: -route has no {key}"},
		{"load -route /try?limit={limit}", 2, "set -limit as well"},
		{"load -duration 1s -target http://" + closedAddress, 1, "no answer from http://" + closedAddress},
		{"load more", 2, `unexpected argument "more"`},
	} {
		var stdout, stderr output
		code := run(t.Context(), strings.Fields(tt.args), &stdout, &stderr)
		line := stderr.String()
		if code != tt.code || !strings.HasPrefix(line, "demo: ") || !strings.Contains(line, tt.want) || strings.Count(line, "\n") != 1 || stdout.String() != "" {
			t.Errorf("demo %s: exit %d, %q%q; want %d with %q", tt.args, code, stdout.String(), line, tt.code, tt.want)
		}
	}
}

// The environment variable hides the password from other users of the host.
func TestMySQLVariable(t *testing.T) {
	t.Setenv(mysqlEnvVar, "nonsense")
	for _, args := range []string{"", "replica"} {
		var stdout, stderr output
		code := run(t.Context(), strings.Fields(args), &stdout, &stderr)
		if want := "demo: DEMO_MYSQL: want user:password@tcp(host:port)/database"; code != 2 || !strings.HasPrefix(stderr.String(), want) {
			t.Errorf("demo %s: exit %d, %q; want 2, %q", args, code, stderr.String(), want)
		}
	}
	const fromFlag, fromVariable = "a:b@tcp(127.0.0.1:1)/flag", "a:b@tcp(127.0.0.1:1)/environment"
	t.Setenv(mysqlEnvVar, fromVariable)
	for args, want := range map[string]string{"": fromVariable, "-mysql " + fromFlag: fromFlag} {
		var stdout, stderr output
		demo, err1 := parseDemo(strings.Fields(args), &stdout, &stderr)
		replica, err2 := parseReplica(strings.Fields(args), &stdout, &stderr)
		if demo.mysql.Reveal() != want || replica.mysql.Reveal() != want || err1 != nil || err2 != nil {
			t.Errorf("data source for %q: parseDemo = %q, %v and parseReplica = %q, %v; want %q", args, demo.mysql.Reveal(), err1, replica.mysql.Reveal(), err2, want)
		}
	}
	var help output
	run(t.Context(), []string{"-h"}, &help, &help)
	if strings.Contains(help.String(), fromVariable) || !strings.Contains(help.String(), mysqlEnvVar) {
		t.Errorf("help = %s, want the variable's name but not its value", help.String())
	}
}

func TestHelp(t *testing.T) {
	t.Parallel()
	for args, part := range map[string]string{"-h": "-listen host:port", "replica -h": "-seeds host:port,...", "replica --help": "-insecure", "load -h": "-any-host"} {
		var stdout, stderr output
		if code := run(t.Context(), strings.Fields(args), &stdout, &stderr); code != 0 || !strings.Contains(stdout.String(), part) || stderr.String() != "" {
			t.Errorf("demo %s: exit %d, stdout %q, stderr %q; want 0, %q in stdout, and empty stderr", args, code, stdout.String(), stderr.String(), part)
		}
	}
}

// An interrupt during the start is no error.
func TestInterruptedStart(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{{"-listen", "127.0.0.1:0"}, {"replica", "-http", "127.0.0.1:0", "-bind", "127.0.0.1:0"}} {
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		var stdout, stderr output
		if code := run(ctx, args, &stdout, &stderr); code != 0 || stderr.String() != "" {
			t.Errorf("run(%q) = %d with stderr %q, want 0 and empty stderr", args, code, stderr.String())
		}
	}
}

func TestDemoPrintsNoSecret(t *testing.T) {
	const secret = "5f0c1e9ab7d24386c0a9e4f17b3d8265"
	t.Setenv("SHOAL_SECRET", secret)
	t.Setenv(mysqlEnvVar, "user:"+secret+"@tcp(127.0.0.1:3306)/world")
	var help strings.Builder
	_, _ = parseReplica([]string{"-h"}, &help, &help)
	replica, replicaErr := parseReplica(nil, &help, &help)
	demo, demoErr := parseDemo(nil, &help, &help)
	setup.Must(t, errors.Join(replicaErr, demoErr))
	leak.Check(t, secret, help.String(), replica, &replica, demo, &demo)
	balancer := newBalancerSecret()
	leak.Check(t, balancer.text.Reveal(), balancer, leak.Hidden(balancer))
}
