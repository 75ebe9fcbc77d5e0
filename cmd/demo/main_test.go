package main

import (
	"bytes"
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/shoal-dev/shoal/internal/testutil/leak"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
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
