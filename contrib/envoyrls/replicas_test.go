package envoyrls_test

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/envoyrls"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/simnet"
)

// replica is a host with a node and a service.
type replica struct {
	*cluster.Node
	host   *simnet.Host
	server *grpc.Server
	client rls.RateLimitServiceClient
}

// replicas starts n replicas, and waits until they are ready.
func replicas(t *testing.T, n int, source envoyrls.Source) []*replica {
	t.Helper()
	t.Cleanup(simnet.Drain)
	network := simnet.New(simnet.Options{Seed: 1})
	envoy := network.Host("10.0.1.1")
	var all []*replica
	for i := range n {
		all = append(all, start(t, network.Host(fmt.Sprint("10.0.0.", i+1)), envoy, source))
	}
	for _, r := range all {
		for wait := 0; len(r.Status().Members) < n || !r.Ready(); wait++ {
			if wait > 10_000 {
				t.Fatalf("%s sees members %v, want it ready with %d members", r.Status().Name, r.Status().Members, n)
			}
			time.Sleep(time.Millisecond)
		}
	}
	return all
}

// start starts a replica on a host. The clients of the replica are on the host envoy.
func start(t *testing.T, host, envoy *simnet.Host, source envoyrls.Source) *replica {
	t.Helper()
	node, err := cluster.Start(t.Context(), cluster.Config{
		Name:     host.Addr(),
		Cluster:  "edge",
		Bind:     "0.0.0.0:7946",
		Seeds:    []string{"10.0.0.1:7946"},
		Insecure: true, // an in-memory network needs no secret
		Network:  host,
		Log:      setup.Log(t),
	})
	setup.Must(t, err)
	r := &replica{Node: node, host: host, server: grpc.NewServer()}
	envoyrls.Register(r.server, service(t, node, source, envoyrls.Options{RefundDenied: true}))
	listener, err := host.Listen(":8081")
	setup.Must(t, err)
	go r.server.Serve(listener) // returns after Stop
	conn, err := grpc.NewClient("passthrough:///"+host.Addr()+":8081",
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return envoy.Dial(ctx, addr) }))
	setup.Must(t, err)
	r.client = rls.NewRateLimitServiceClient(conn)
	t.Cleanup(func() {
		conn.Close()
		r.end()
	})
	return r
}

// end ends a replica like a crash: the other replicas get no message.
func (r *replica) end() {
	r.server.Stop()
	r.host.Kill()
	_ = r.Close() // returns an error for this reason
}

// ask sends a request with the default deadline of Envoy.
func (r *replica) ask(t *testing.T, descriptors string) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	response, err := r.client.ShouldRateLimit(ctx, request("edge", descriptors))
	return text(response, err), err
}

const fleetConfig = `
domain: edge
descriptors:
  - {key: remote_address, rate_limit: {unit: hour, requests_per_unit: 10}}
  - {key: tenant, rate_limit: {unit: hour, requests_per_unit: 25}}
`

// Parallel requests to all replicas share their limits exactly.
func TestLimitsOverReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := replicas(t, 3, config(t, fleetConfig))
		var mu sync.Mutex
		passed := map[string]int{}
		var calls sync.WaitGroup
		for i := range 180 {
			descriptors := []string{"remote_address=a", "remote_address=b", "tenant=x, remote_address=c"}[i/3%3]
			calls.Go(func() {
				answer, err := all[i%3].ask(t, descriptors)
				mu.Lock()
				defer mu.Unlock()
				if err != nil {
					t.Errorf("ask(%s) failed: %v", descriptors, err)
				} else if answer[:3] == "OK:" {
					passed[descriptors]++
				}
			})
		}
		calls.Wait()
		if passed["remote_address=a"] != 10 || passed["remote_address=b"] != 10 || passed["tenant=x, remote_address=c"] > 10 {
			t.Errorf("requests passed = %v, want 10 each for a and b, and at most 10 for c", passed)
		}
		// A request that one limit denies is not charged to the other limit. After a refund, cached
		// denials may last for 0.5 s.
		time.Sleep(500 * time.Millisecond)
		for i := range 60 {
			answer, err := all[i%3].ask(t, "tenant=x, remote_address=c")
			setup.Must(t, err)
			if answer[:3] == "OK:" {
				passed["tenant=x, remote_address=c"]++
			}
		}
		if got := passed["tenant=x, remote_address=c"]; got != 10 {
			t.Errorf("%d requests of c passed, want 10", got)
		}
		if answer, err := all[0].ask(t, "tenant=x"); answer != "OK: OK 14" {
			t.Errorf("ask(tenant=x) after 11 allowed requests = %s, %v; want OK: OK 14", answer, err)
		}
	})
}

// A negative hit is tried only once. If it is lost in a crash, the metrics count it.
func TestLostNegativeHitsAreCounted(t *testing.T) {
	for name, source := range map[string]envoyrls.Source{
		"Config": config(t, fleetConfig),
		"Rules":  ruleSource(t, "rules: {edge/tenant: 25/hour fixed aligned}"),
	} {
		synctest.Test(t, func(t *testing.T) {
			const tenants = 30
			all := replicas(t, 3, source)
			survivor := all[0]
			sendToEach := func(hits uint64, areNegative bool) (remaining int64) {
				for i := range tenants {
					r := withHits(hits, request("edge", fmt.Sprint("tenant=", i)))
					r.Descriptors[0].IsNegativeHits = areNegative
					response, err := survivor.client.ShouldRateLimit(t.Context(), r)
					setup.Must(t, err)
					remaining += int64(response.Statuses[0].LimitRemaining)
				}
				return remaining
			}
			sendToEach(10, false)
			time.Sleep(time.Second)
			all[2].host.Crash()
			sendToEach(3, true)
			time.Sleep(15 * time.Second) // for the takeover
			lost := tenants*(25-10+3) - sendToEach(0, false)
			if counted := survivor.Metrics().IgnoredRefunds; lost == 0 || counted != lost {
				t.Errorf("%s: %d tokens are lost, and IgnoredRefunds is %d; want the same number above 0", name, lost, counted)
			}
		})
	}
}

// After a crash, the other replicas answer within the deadline, and know the usage.
func TestCrashOfAReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := replicas(t, 3, config(t, fleetConfig))
		for i := range 60 { // six addresses use up their limits
			if answer, err := all[i%3].ask(t, fmt.Sprint("remote_address=", i%6)); answer[:3] != "OK:" {
				t.Fatalf("request %d: ask() = %s, %v; want OK", i, answer, err)
			}
		}
		time.Sleep(200 * time.Millisecond) // until the standbys have their copies
		all[2].host.Kill()
		all[2].end()
		passed := 0
		for i := range 120 {
			time.Sleep(10 * time.Millisecond)
			answer, err := all[i%2].ask(t, fmt.Sprint("remote_address=", i%6))
			if err != nil {
				t.Errorf("request %d: ask() failed: %v", i, err)
			}
			if answer[:3] == "OK:" {
				passed++
			}
		}
		if passed > 0 {
			t.Errorf("%d requests passed over the limits", passed)
		}
	})
}

// A client gets the codes of errors.
func TestErrorsOverGRPC(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := replicas(t, 1, config(t, fleetConfig))[0]
		if _, err := r.client.ShouldRateLimit(t.Context(), request("", "a=1")); status.Code(err) != codes.InvalidArgument {
			t.Errorf("ShouldRateLimit(no domain) = %v, want InvalidArgument", err)
		}
		setup.Must(t, r.Close())
		for _, descriptors := range []string{"remote_address=a", "nothing=limits"} { // the failure policy decides
			if answer, err := r.ask(t, descriptors); !strings.HasPrefix(answer, "OK: OK") {
				t.Errorf("ask(%s) after Close = %s, %v; want OK", descriptors, answer, err)
			}
		}
	})
}
