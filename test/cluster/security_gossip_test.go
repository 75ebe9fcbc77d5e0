package cluster_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

const ours, theirs = "the secret of this cluster", "the secret of another cluster"

// secret sets the secrets that a replica uses and accepts.
func secret(own string, accept ...string) sim.Option {
	return func(c *cluster.Config) {
		c.Secret, c.DigestKey, c.Insecure = []byte(own), []byte(ours), false
		for _, s := range accept {
			c.AcceptSecrets = append(c.AcceptSecrets, []byte(s))
		}
	}
}

// Two clusters have the same seeds by mistake, a replica of each.
func TestClustersStayApart(t *testing.T) {
	sim.Long(t)
	open := func(*cluster.Config) {}
	billing := func(c *cluster.Config) { c.Cluster = "billing" }
	for name, clusters := range map[string][2]sim.Option{
		"another secret":               {secret(ours), secret(theirs)},
		"no secret":                    {secret(ours), open},
		"another name":                 {secret(ours), func(c *cluster.Config) { secret(ours)(c); billing(c) }},
		"another name, and no secrets": {open, billing},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				s.Seeds = []string{"10.0.0.1" + sim.GossipPort, "10.0.0.3" + sim.GossipPort}
				first := s.Start(2, clusters[0])
				s.Settle()
				second := s.Start(2, clusters[1])
				time.Sleep(time.Minute)
				s.SettleWithin(0, first...)
				if !second[0].Sees(second) || !second[1].Sees(second) {
					t.Error("the second cluster has other members than its own")
				}
			})
		})
	}
}

// calledNetwork records the time of the last call to each address.
type calledNetwork struct {
	cluster.Network
	calls *sync.Map
}

func (n calledNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	n.calls.Store(address, time.Now())
	return n.Network.Dial(ctx, address)
}

// Staging has the secret and the names of production, and a replica of staging gets the address of
// a replica that has left production.
func TestRecycledAddress(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		var calls sync.Map
		environment := func(name string) sim.Option {
			return func(c *cluster.Config) {
				secret(ours)(c)
				c.Cluster, c.Network = name+"/api", calledNetwork{c.Network, &calls}
			}
		}
		production := s.Start(3, environment("production"))
		s.Settle()
		left := production[2]
		s.Leave(left)
		end := time.Now()
		staging := s.StartOn(left.Host, environment("staging"), func(c *cluster.Config) { c.Name = production[0].Name() })
		for range 60 {
			time.Sleep(time.Second)
			s.SettleWithin(0, production[:2]...)
		}
		if !staging.Sees([]*sim.Replica{staging}) {
			t.Errorf("staging has the members %v", staging.Status().Members)
		}
		calls.Range(func(address, last any) bool {
			if late := last.(time.Time).Sub(end); strings.HasPrefix(address.(string), left.Host.Addr()+":") && late > 2*time.Second {
				t.Errorf("%s was called %v after the replica had left", address, late)
			}
			return true
		})
	})
}

// A strange host has recorded all datagrams of a cluster, and sends them again: with a wrong bit,
// cut short, to the sender, to another replica, and later. All replicas drop and count each of
// them.
func TestRecordedDatagrams(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		recorded := record(s)
		time.Sleep(2 * time.Second)
		datagrams := recorded.datagrams()
		if len(datagrams) < 50 {
			s.Fatalf("only %d datagrams", len(datagrams))
		}
		attack := newStranger(s)
		for _, d := range datagrams {
			bent := bytes.Clone(d.data)
			bent[s.Random.IntN(len(bent))] ^= 1 << s.Random.IntN(8)
			attack.send(bent, d.to)
			attack.send(d.data[:s.Random.IntN(len(d.data))], d.to)
			attack.send(d.data, d.from)
			attack.send(d.data, another(s, d.from, d.to))
		}
		attack.expectDropped(4 * len(datagrams))

		crashed := s.Replicas[1]
		s.Kill(crashed)
		s.Leave(s.Replicas[2])
		s.Start(1, secret(ours), func(c *cluster.Config) { c.Name = crashed.Name() })
		s.Settle()
		for _, later := range []time.Duration{12 * time.Second, 2 * time.Minute, 13 * time.Minute} {
			time.Sleep(later)
			attack = newStranger(s)
			for _, d := range datagrams {
				for _, r := range s.Replicas {
					attack.send(d.data, r.Host.Addr()+sim.GossipPort)
				}
			}
			attack.expectDropped(len(datagrams) * len(s.Replicas))
			s.SettleWithin(0, s.Replicas...)
		}
	})
}

// A strange host has recorded all connections of a cluster, and sends the bytes of both ends again,
// also with a wrong bit. The replicas close the connections, and nothing else happens.
func TestRecordedConnections(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		recorded := record(s)
		rule := bucket.MustRule("api", "10/day")
		s.Replicas[0].MustTake(rule, s.Replicas[1].KeyOf(rule, 0), 4)
		time.Sleep(20 * time.Second) // gossip exchanges its whole state every 10 s
		streams, rejected := recorded.streams(), 0
		if len(streams) < 10 {
			s.Fatalf("only %d connections", len(streams))
		}
		for _, bytes := range streams {
			for _, change := range []int{-1, s.Random.IntN(len(bytes)), 0} {
				if change >= 0 {
					bytes[change] ^= 1 << s.Random.IntN(8)
				}
				for _, r := range s.Replicas {
					rejected += rejects(s, r, bytes)
				}
			}
		}
		counted := int64(0)
		for _, r := range s.Replicas {
			counted += r.Status().Traffic.ConnectionsRejected
			if left := r.Left(rule, s.Replicas[1].KeyOf(rule, 0)); left != 6 {
				s.Errorf("Left() = %d, want 6", left)
			}
		}
		if counted != int64(rejected) {
			s.Errorf("%d of %d connections were counted", counted, rejected)
		}
		s.SettleWithin(0, s.Replicas...)
	})
}

// rejects sends bytes to a replica, and checks that the replica closes the connection.
func rejects(s *sim.Cluster, r *sim.Replica, bytes []byte) int {
	s.Helper()
	conn, err := s.Host(99).Dial(s.Context(), r.Address())
	setup.Must(s, err)
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
	_, _ = conn.Write(bytes)
	if _, err := io.Copy(io.Discard, conn); errors.Is(err, os.ErrDeadlineExceeded) {
		s.Errorf("%s keeps a connection open", r.Name())
	}
	return 1
}

// stranger is a host without the secret that sends datagrams.
type stranger struct {
	sim    *sim.Cluster
	port   net.PacketConn
	before int64
}

func newStranger(s *sim.Cluster) *stranger {
	s.Helper()
	l, port, err := s.Host(99).Open(":0")
	setup.Must(s, err)
	s.Cleanup(func() { _ = l.Close(); _ = port.Close() })
	return &stranger{s, port, dropped(s)}
}

func (a *stranger) send(datagram []byte, to string) {
	a.sim.Helper()
	if _, err := a.port.WriteTo(datagram, net.UDPAddrFromAddrPort(netip.MustParseAddrPort(to))); err != nil {
		a.sim.Fatal(err)
	}
	time.Sleep(time.Millisecond)
}

func (a *stranger) expectDropped(sent int) {
	a.sim.Helper()
	time.Sleep(time.Second)
	if dropped := dropped(a.sim) - a.before; dropped != int64(sent) {
		a.sim.Errorf("%d of %d datagrams were dropped", dropped, sent)
	}
}

// dropped returns the number of datagrams that all replicas have dropped.
func dropped(s *sim.Cluster) (all int64) {
	for _, r := range s.Replicas {
		all += r.Status().Traffic.DatagramsDropped
	}
	return all
}

// another returns the address of a replica that isn't among some others.
func another(s *sim.Cluster, others ...string) string {
	for {
		if a := s.Any().Address(); !slices.Contains(others, a) {
			return a
		}
	}
}

// record starts four replicas with a secret, and records their traffic.
func record(s *sim.Cluster) *traffic {
	s.Helper()
	t := &traffic{}
	s.Start(4, func(c *cluster.Config) { secret(ours)(c); c.Network = recordedNetwork{c.Network, t} })
	s.Settle()
	return t
}

// traffic is everything that some replicas have sent.
type traffic struct {
	mu      sync.Mutex
	packets []datagram
	ends    []*recordedConn
}

type datagram struct {
	data     []byte
	from, to string
}

func (t *traffic) datagrams() []datagram {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.packets)
}

// streams returns the first bytes of both ends of each connection.
func (t *traffic) streams() (all [][]byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, end := range t.ends {
		for _, b := range [][]byte{end.written, end.read} {
			if len(b) > 0 {
				all = append(all, bytes.Clone(b))
			}
		}
	}
	return all
}

type recordedNetwork struct {
	cluster.Network
	traffic *traffic
}

func (n recordedNetwork) Open(bind string) (net.Listener, net.PacketConn, error) {
	l, p, err := n.Network.Open(bind)
	return l, recordedPackets{p, n.traffic}, err
}

func (n recordedNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	c, err := n.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	n.traffic.mu.Lock()
	defer n.traffic.mu.Unlock()
	end := &recordedConn{Conn: c, traffic: n.traffic}
	n.traffic.ends = append(n.traffic.ends, end)
	return end, nil
}

type recordedPackets struct {
	net.PacketConn
	traffic *traffic
}

func (p recordedPackets) WriteTo(b []byte, to net.Addr) (int, error) {
	p.traffic.mu.Lock()
	p.traffic.packets = append(p.traffic.packets, datagram{bytes.Clone(b), p.LocalAddr().String(), to.String()})
	p.traffic.mu.Unlock()
	return p.PacketConn.WriteTo(b, to)
}

// recordedConn has the first bytes of both directions, below the encryption.
type recordedConn struct {
	net.Conn
	traffic       *traffic
	written, read []byte
}

const recordedBytes = 8 << 10

func (c *recordedConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.append(&c.written, b[:n])
	return n, err
}

func (c *recordedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.append(&c.read, b[:n])
	return n, err
}

func (c *recordedConn) append(to *[]byte, b []byte) {
	c.traffic.mu.Lock()
	defer c.traffic.mu.Unlock()
	*to = append(*to, b[:min(len(b), recordedBytes-len(*to))]...)
}
