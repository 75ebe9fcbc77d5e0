package cluster_test

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/dnstest"
	"github.com/shoal-dev/shoal/internal/testutil/size"
	"github.com/shoal-dev/shoal/test/sim"
)

const servicePrefix = "_gossip._tcp."

// The names that runWithDNS knows.
const (
	hostName          = "api.test."                  // leads to the first replica
	silentHost        = "silent.test."               // gets no answer
	silentService     = servicePrefix + silentHost   // gets no answer
	halfSilentService = servicePrefix + "half.test." // has the targets hostName and silentHost
)

// runWithDNS runs a subtest on an empty network with a name server. Unlike sim.Run it isn't
// parallel, because the process has only one resolver.
func runWithDNS(t *testing.T, name string, f func(s *sim.Cluster, dns *dnstest.Server)) {
	t.Run(name, func(t *testing.T) {
		dnstest.Run(t, func(t *testing.T, dns *dnstest.Server) {
			dns.SetHost(hostName, "10.0.0.1")
			dns.SetService(halfSilentService, map[string]uint16{hostName: 7946, silentHost: 7946})
			dns.SetDelay(silentHost, dnstest.Silent)
			dns.SetDelay(silentService, dnstest.Silent)
			f(sim.New(t), dns)
		})
	})
}

func withSeeds(seeds ...string) sim.Option { return func(c *cluster.Config) { c.Seeds = seeds } }

// withDiscover replaces Seeds with a Discover that returns the seeds after a delay.
func withDiscover(delay time.Duration, seeds ...string) sim.Option {
	return func(c *cluster.Config) {
		c.Seeds = nil
		c.Discover = func(ctx context.Context) ([]string, error) {
			select {
			case <-time.After(delay):
				return seeds, nil
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
	}
}

func withAdvertise(host string) sim.Option { return func(c *cluster.Config) { c.Advertise = host } }

// startReadyWithin starts a replica, and waits until it is ready.
func startReadyWithin(s *sim.Cluster, limit time.Duration, options ...sim.Option) *sim.Replica {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), limit)
	defer cancel()
	r := s.Start(1, options...)[0]
	if r.WaitReady(ctx) != nil {
		s.Fatalf("%s isn't ready after %v", r.Name(), limit)
	}
	return r
}

// wantJoinWithin starts a replica, which must be in the cluster when it becomes ready.
func wantJoinWithin(s *sim.Cluster, limit time.Duration, options ...sim.Option) {
	s.Helper()
	if r := startReadyWithin(s, limit, options...); !r.Sees(s.Replicas) {
		s.Errorf("%s is ready with %d members, want %d", r.Name(), len(r.Status().Members), len(s.Replicas))
	}
}

// publishReplicas returns a slow name that lists the running replicas and the next one. It also has
// an SRV record. Each replica needs a name of its own, because package net would let the replicas of
// one process share a running lookup.
func publishReplicas(s *sim.Cluster, dns *dnstest.Server, delay time.Duration) (host string) {
	host = fmt.Sprintf("api%d.test.", s.Started)
	ips := []string{s.Host(s.Started + 1).Addr()}
	for _, r := range s.Replicas {
		ips = append(ips, r.Host.Addr())
	}
	dns.SetHost(host, ips...)
	dns.SetDelay(host, delay)
	dns.SetService(servicePrefix+host, map[string]uint16{host: 7946})
	dns.SetDelay(servicePrefix+host, delay)
	return host
}

// useUpQuotas lets 100 customers use up their month. The returned function has each customer ask each
// of the replicas once, and checks that none is served.
func useUpQuotas(s *sim.Cluster) (wantDeniedAt func(...*sim.Replica)) {
	const customers = 100
	quota := bucket.MustRule("api", "10/month calendar")
	for i := range customers {
		s.Any().MustTake(quota, fmt.Sprint(i), 10)
	}
	return func(replicas ...*sim.Replica) {
		s.Helper()
		served := 0
		for _, r := range replicas {
			for i := range customers {
				if r.MustTake(quota, fmt.Sprint(i), 1).Allowed {
					served++
				}
			}
		}
		if served != 0 {
			s.Errorf("%d of %d requests were served, want 0", served, len(replicas)*customers)
		}
	}
}

// 100 customers have used up their month, and a deploy replaces three replicas one by one. Then each
// customer asks each replica once.
func TestDeployWithSlowDiscoveryResetsNoQuota(t *testing.T) {
	sim.Long(t)
	byName := func(host string) sim.Option { return withSeeds(host) }
	byService := func(host string) sim.Option { return withSeeds(servicePrefix + host) }
	byDiscover := func(delay time.Duration) func(string) sim.Option {
		return func(host string) sim.Option { return withDiscover(delay, host) }
	}
	for name, tt := range map[string]struct {
		dnsDelay time.Duration
		source   func(host string) sim.Option
		isLate   bool // the answer comes after a new replica has stopped waiting
	}{
		"a name in 5 s":                {5 * time.Second, byName, false},
		"SRV in 5 s":                   {5 * time.Second, byService, false},
		"a name in 20 s":               {20 * time.Second, byName, true},
		"Discover in 3 s":              {0, byDiscover(3 * time.Second), false},
		"Discover in 8 s":              {0, byDiscover(8 * time.Second), false},
		"Discover and its name in 5 s": {5 * time.Second, byDiscover(5 * time.Second), false},
		"Discover's name in 20 s":      {20 * time.Second, byDiscover(0), true},
	} {
		runWithDNS(t, name, func(s *sim.Cluster, dns *dnstest.Server) {
			old := s.Start(3)
			s.Settle()
			wantDeniedAt := useUpQuotas(s)
			for _, r := range old {
				source := tt.source(publishReplicas(s, dns, tt.dnsDelay))
				if tt.isLate {
					startReadyWithin(s, 17*time.Second, source)
				} else {
					wantJoinWithin(s, 17*time.Second, source)
				}
				s.Leave(r)
			}
			if tt.isLate {
				time.Sleep(10 * time.Second) // the last replica still counts alone
			}
			wantDeniedAt(s.Replicas...)
		})
	}
}

// natNetwork has listeners that know only a private address, which no other host can reach.
type natNetwork struct{ cluster.Network }

func (n natNetwork) Open(bind string) (net.Listener, net.PacketConn, error) {
	l, packets, err := n.Network.Open(bind)
	return natListener{l}, packets, err
}

type natListener struct{ net.Listener }

func (natListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 168, 0, 2), Port: 7946} }

func TestSlowNameInAdvertise(t *testing.T) {
	behindNAT := func(c *cluster.Config) { c.Network = natNetwork{c.Network} }
	for _, seed := range []string{hostName, "10.0.0.1"} {
		runWithDNS(t, "the seed "+seed, func(s *sim.Cluster, dns *dnstest.Server) {
			s.Join()
			dns.SetHost("public.test.", "10.0.0.2")
			dns.SetDelay("public.test.", 5*time.Second)
			dns.SetDelay(hostName, 5*time.Second)
			wantJoinWithin(s, 10*time.Second, withSeeds(seed), withAdvertise("public.test."), behindNAT)
		})
	}
}

// The seed's rejection must also hold while the next lookup is running.
func TestWrongSecretWithSlowDiscovery(t *testing.T) {
	for name, source := range map[string]sim.Option{
		"a name":                withSeeds(hostName),
		"a name and its own IP": withSeeds(hostName, "10.0.0.2"),
		"Discover":              withDiscover(5*time.Second, "10.0.0.1"),
	} {
		runWithDNS(t, name, func(s *sim.Cluster, dns *dnstest.Server) {
			s.Join()
			dns.SetDelay(hostName, 5*time.Second)
			r := s.Start(1, source, secret(ours))[0]
			ctx, cancel := context.WithTimeout(s.Context(), 40*time.Second)
			defer cancel()
			if r.WaitReady(ctx) == nil {
				s.Error("the replica with the wrong secret is ready")
			}
			wantLogged(s, r, "another Secret or Cluster")
		})
	}
}

func TestSilentNameHoldsUpNoOtherSeed(t *testing.T) {
	sim.Long(t)
	for name, tt := range map[string]struct {
		options []sim.Option
		limit   time.Duration
	}{
		"beside an IP":           {[]sim.Option{withSeeds(silentHost, "10.0.0.1")}, 3 * time.Second},
		"beside a name":          {[]sim.Option{withSeeds(silentHost, silentService, hostName)}, 3 * time.Second},
		"among SRV targets":      {[]sim.Option{withSeeds(halfSilentService)}, 3 * time.Second},
		"among Discover's seeds": {[]sim.Option{withDiscover(0, silentHost, "10.0.0.1")}, 3 * time.Second},
		"also in Advertise":      {[]sim.Option{withSeeds(silentHost, "10.0.0.1"), withAdvertise(silentHost)}, 5 * time.Second},
	} {
		runWithDNS(t, name, func(s *sim.Cluster, _ *dnstest.Server) {
			s.Join()
			wantJoinWithin(s, tt.limit, tt.options...)
		})
	}
}

func TestDiscoverHangsOnce(t *testing.T) {
	sim.RunReplicas(t, 1, func(s *sim.Cluster) {
		var hasHung atomic.Bool
		h := newHang(s)
		wantJoinWithin(s, 14*time.Second, withSeeds(), func(c *cluster.Config) {
			c.Discover = func(context.Context) ([]string, error) {
				if !hasHung.Swap(true) {
					h.wait()
				}
				return []string{"10.0.0.1"}, nil
			}
		})
	})
}

// DNS fails at first, and then takes 5 s. The slow lookup may start at any time before the new
// replica would count alone.
func TestSlowLookupAfterFailedOnes(t *testing.T) {
	sim.Long(t)
	const service = servicePrefix + hostName
	for name, tt := range map[string]struct {
		source  sim.Option
		failing string
	}{
		"a name":                {withSeeds(hostName), hostName},
		"a name and its own IP": {withSeeds(hostName, "10.0.0.2"), hostName},
		"SRV":                   {withSeeds(service), service},
		"an SRV target":         {withSeeds(service), hostName},
		"Discover's name":       {withDiscover(0, hostName), hostName},
	} {
		for _, outage := range []time.Duration{100 * time.Millisecond, 1500 * time.Millisecond} {
			runWithDNS(t, fmt.Sprint(name, " fails for ", outage), func(s *sim.Cluster, dns *dnstest.Server) {
				s.Join()
				dns.SetService(service, map[string]uint16{hostName: 7946})
				dns.SetFailing(tt.failing, true)
				time.AfterFunc(outage, func() {
					dns.SetDelay(tt.failing, 5*time.Second)
					dns.SetFailing(tt.failing, false)
				})
				wantJoinWithin(s, 14*time.Second, tt.source)
			})
		}
	}
}

// A new replica has no network at first, so its first lookup gets an answer only after the outage.
// The replica must not form a cluster of its own between that answer and the join that follows.
func TestStartDuringNetworkOutage(t *testing.T) {
	const peerIP, step = "10.0.0.1", 500 * time.Millisecond
	for outage := step; outage < 10*time.Second; outage += size.Of(9*step, step, step) {
		for name, options := range map[string][]sim.Option{
			"a name":             {withSeeds(hostName)},
			"an IP and a name":   {withSeeds(peerIP, hostName)},
			"an IP and Discover": {withDiscover(outage, peerIP), withSeeds(peerIP)},
		} {
			runWithDNS(t, fmt.Sprint(name, " after ", outage), func(s *sim.Cluster, dns *dnstest.Server) {
				peer, host := s.Join(), s.Host(2)
				s.Net.SetDistance(peer.Host, host, 5*time.Millisecond) // a join must outlast one poll of WaitReady
				s.Net.Cut(peer.Host, host)
				dns.SetDelay(hostName, outage)
				time.AfterFunc(outage, func() {
					s.Net.HealAll()
					dns.SetDelay(hostName, time.Millisecond)
				})
				wantJoinWithoutReset(s, outage+5*time.Second, options...)
			})
		}
	}
}

// wantJoinWithoutReset uses up some quotas, and starts a replica. The replica must deny them as soon
// as it is ready, and must never have owned a partition apart from the cluster.
func wantJoinWithoutReset(s *sim.Cluster, limit time.Duration, options ...sim.Option) {
	s.Helper()
	wantDeniedAt := useUpQuotas(s)
	wantDeniedAt(startReadyWithin(s, limit, options...))
	s.Settle()
	for _, r := range s.Replicas {
		if merged := r.Status().Ownership.Merged; merged != 0 {
			s.Errorf("%s has merged %d partitions, want 0", r.Name(), merged)
		}
	}
}

// Discover finds nothing at first, then hangs once, and then works. The new replica replaces one that
// can't find it.
func TestDiscoverHangsAfterFindingNothing(t *testing.T) {
	sim.Long(t)
	quota := bucket.MustRule("api", "10/month calendar")
	for name, tt := range map[string]struct {
		emptyCalls int32
		err        error
		hang       time.Duration
	}{
		"an error":         {1, errGone, time.Hour},
		"an empty list":    {1, nil, time.Hour},
		"four errors":      {4, errGone, 5 * time.Second}, // they take 2.4 s, so a full timeout would outlast the wait
		"four empty lists": {4, nil, 5 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			sim.RunReplicas(t, 1, func(s *sim.Cluster) {
				old := s.Replicas[0]
				old.MustTake(quota, "alice", 10)
				var calls atomic.Int32
				discover := func(ctx context.Context) ([]string, error) {
					switch call := calls.Add(1); {
					case call <= tt.emptyCalls:
						return nil, tt.err
					case call == tt.emptyCalls+1:
						ctx, cancel := context.WithTimeout(ctx, tt.hang)
						defer cancel()
						<-ctx.Done()
						return nil, ctx.Err()
					}
					return []string{"10.0.0.1"}, nil
				}
				r := startReadyWithin(s, 17*time.Second, withSeeds(), func(c *cluster.Config) { c.Discover = discover })
				s.Leave(old)
				if r.MustTake(quota, "alice", 1).Allowed {
					s.Error("the deploy has reset the quota")
				}
			})
		})
	}
}

// A replica that finds no cluster waits about 12 s for a repeated lookup, but not for a repeated join.
func TestWaitAfterFailedLookupIsBounded(t *testing.T) {
	const typo, deadHost = "typo.test.", "10.0.0.99"
	for name, tt := range map[string]struct {
		seeds       []string
		laterDelay  time.Duration // of the lookups after the first
		from, until time.Duration // when the replica becomes ready
	}{
		"DNS falls silent":                  {[]string{typo}, dnstest.Silent, 12 * time.Second, 17 * time.Second},
		"DNS falls silent, and a dead host": {[]string{typo, deadHost}, dnstest.Silent, 12 * time.Second, 18 * time.Second},
		"a wrong name":                      {[]string{typo}, 0, 3 * time.Second, 3200 * time.Millisecond},
		"a wrong name and a dead host":      {[]string{typo, deadHost}, 0, 3 * time.Second, 3200 * time.Millisecond},
	} {
		runWithDNS(t, name, func(s *sim.Cluster, dns *dnstest.Server) {
			time.AfterFunc(100*time.Millisecond, func() { dns.SetDelay(typo, tt.laterDelay) })
			began := time.Now()
			startReadyWithin(s, tt.until, withSeeds(tt.seeds...))
			if took := time.Since(began); took < tt.from {
				s.Errorf("ready after %v, want at least %v", took, tt.from)
			}
		})
	}
}

func TestCloseWaitsForNoLookup(t *testing.T) {
	for name, source := range map[string]sim.Option{
		"a name":    withSeeds(silentHost),
		"SRV":       withSeeds(silentService),
		"Discover":  withDiscover(dnstest.Silent),
		"Advertise": withAdvertise(silentHost),
	} {
		for _, age := range []time.Duration{100 * time.Millisecond, 5 * time.Second, 20 * time.Second} {
			runWithDNS(t, fmt.Sprint(name, " after ", age), func(s *sim.Cluster, _ *dnstest.Server) {
				r := s.Start(1, source)[0]
				time.Sleep(age)
				began := time.Now()
				s.Leave(r)
				if took := time.Since(began); took > 2*time.Second {
					s.Errorf("Close took %v, want at most 2s", took)
				}
			})
		}
	}
}

// A replica that finds no cluster waits only for answers that may still come. Its warning tells
// silent DNS from a wrong seed, also after a lookup has timed out or Close has canceled it.
func TestSilentLookupIsNotAWrongSeed(t *testing.T) {
	const silent, wrong = `DNS or Discover doesn't answer[^"]*\(`, `a seed has no address[^"]*`
	for name, tt := range map[string]struct {
		source      sim.Option
		from, until time.Duration // when the replica becomes ready
		reason      string
	}{
		"a wrong name":           {withSeeds("typo.test."), 3 * time.Second, 4 * time.Second, wrong + "typo.test"},
		"a slow and wrong name":  {withSeeds("slow.test."), 5 * time.Second, 6 * time.Second, wrong + "slow.test"},
		"a silent name":          {withSeeds(silentHost), 12 * time.Second, 17 * time.Second, silent + silentHost},
		"silent SRV":             {withSeeds(silentService), 12 * time.Second, 17 * time.Second, silent + silentService},
		"silent, and a stale IP": {withSeeds(silentHost, "10.0.0.1:7947"), 12 * time.Second, 17 * time.Second, silent + silentHost},
		"Discover always hangs":  {withDiscover(dnstest.Silent), 12 * time.Second, 17 * time.Second, silent + "Discover"},
	} {
		runWithDNS(t, name, func(s *sim.Cluster, dns *dnstest.Server) {
			dns.SetDelay("slow.test.", 5*time.Second)
			began := time.Now()
			r := startReadyWithin(s, tt.until, tt.source)
			if took := time.Since(began); took < tt.from {
				s.Errorf("ready after %v, want at least %v", took, tt.from)
			}
			time.Sleep(90 * time.Second)
			s.Leave(r)
			wantLogged(s, r, `WARN msg="found no other replica.* error="`+tt.reason)
			if n := strings.Count(r.Log.String(), "found no other replica"); n != 1 {
				s.Errorf("%d warnings, want 1", n)
			}
		})
	}
}
