// Package port opens the only port of a replica. Gossip (UDP and TCP) and requests (gRPC over TCP)
// share one port number.
//
//	p, err := port.Open(port.Config{Bind: "0.0.0.0:7946", Incarnation: id, Secret: secret, ...})
//	gossip, err := memberlist.Create(&memberlist.Config{Transport: p, ...})
//	server := grpc.NewServer(grpc.Creds(p.Credentials(0)))
//	err = server.Serve(p)
//	...
//	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(p.Credentials(member)), ...)
//
// Each TCP connection is mutual TLS 1.3. The ALPN protocol says whether gRPC or memberlist gets the
// connection (credentials.go). Both ends check the certificate of the other end (certificate.go,
// user_tls.go), and begin with a hello (hello.go). Each datagram is sealed for one receiver (datagram.go).
// All keys are derived from the secret and the name of the cluster (key.go). So gRPC and memberlist get no
// unauthenticated byte, and two clusters never merge.
//
// An incarnation is one run of a replica's process, identified by a random number. A replica that restarts
// at the same address is another incarnation, and accepts no datagram that was sealed for its predecessor.
package port

import (
	"context"
	"crypto/cipher"
	"crypto/tls"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/lag"
)

// Config configures a Port.
type Config struct {
	Bind        string // host:port; port 0 takes any free port
	Incarnation uint64 // identifies the local replica; must not be 0
	Cluster     string // the name of the cluster
	// Secret authenticates replicas. Without a Secret, every program that knows Cluster can be a
	// replica. AcceptSecrets are accepted from other replicas besides Secret.
	Secret        []byte
	AcceptSecrets [][]byte
	TLS           *tls.Config // the user's certificates; if nil, they are generated from Secret

	Network Network // nil means the operating system
	Clock   *clock.Clock
	Lag     *lag.Monitor
	Log     *slog.Logger
	Go      func(name string, f func()) // starts a goroutine
}

// Port is the listener of a gRPC server, and the transport of memberlist. A Port is safe for
// concurrent use.
type Port struct {
	connLimit
	config         Config
	opened         time.Time // when Open was called, on the monotonic clock
	epoch          time.Time // when Open was called, on the wall clock
	udpConn        net.PacketConn
	keys           []keys      // derived from Secret (first) and AcceptSecrets
	datagramCipher cipher.AEAD // encrypts outgoing datagrams
	defaultTLS     *tls.Config // holds the generated certificate; used if Config.TLS is nil

	packets chan *memberlist.Packet
	streams chan net.Conn
	ctx     context.Context // done after Shutdown
	cancel  context.CancelFunc
	reading sync.WaitGroup

	mu      sync.Mutex
	remotes map[uint64]remote // keyed by incarnation

	dropped, rejected atomic.Int64
}

// remote is the state that a Port keeps for another replica of the cluster.
type remote struct {
	lastHello   time.Time // when the last hello arrived
	clockOffset int64     // the clock of the replica minus the local clock, in ms; 0 before the first hello
	tunnel      tunnel
}

// maxRemotes bounds the size of Port.remotes; see forgetRemotes.
const maxRemotes = 4096

// Open opens the port. The caller must call Shutdown, or leave the call to memberlist.
func Open(c Config) (*Port, error) {
	if c.Network == nil {
		c.Network = osNetwork{}
	}
	p := &Port{config: c, packets: make(chan *memberlist.Packet), streams: make(chan net.Conn), remotes: map[uint64]remote{}}
	p.opened, p.epoch = time.Now(), c.Clock.Wall()
	for _, secret := range append([][]byte{c.Secret}, c.AcceptSecrets...) {
		p.keys = append(p.keys, deriveKeys(secret, c.Cluster))
	}
	p.datagramCipher = p.keys[0].datagramKey(c.Incarnation)
	var err error
	p.defaultTLS, err = newCertificate(p.keys)
	if err != nil {
		return nil, err
	}
	p.Listener, p.udpConn, err = c.Network.Open(c.Bind)
	if err != nil {
		return nil, err
	}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.reading.Add(1)
	c.Go("receiving gossip", p.receiveDatagrams)
	return p, nil
}

// clockAt converts t to a timestamp for hellos and datagrams, in ms. Timestamps start from the wall
// clock at Open, and ignore its later steps: after a step, the members would drop all gossip until
// the next hello.
func (p *Port) clockAt(t time.Time) int64 { return p.epoch.Add(t.Sub(p.opened)).UnixMilli() }

func (p *Port) now() int64 { return p.clockAt(time.Now()) }

// Shutdown closes the port for TCP and UDP. Shutdown is a method of memberlist.Transport.
func (p *Port) Shutdown() error {
	p.cancel()
	_ = p.Close() // the gRPC server may have closed the listener
	_ = p.udpConn.Close()
	p.reading.Wait()
	return nil
}

// Counts holds the totals of refused traffic since Open.
type Counts struct {
	Dropped  int64 // datagrams that were replayed, too old, or from outside this cluster
	Rejected int64 // connections without a valid certificate and hello
}

// Counts returns the current totals.
func (p *Port) Counts() Counts { return Counts{p.dropped.Load(), p.rejected.Load()} }

// remoteOf returns what the Port knows about another replica.
func (p *Port) remoteOf(incarnation uint64) remote {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.remotes[incarnation]
}

// updateRemote calls change on the state of another replica, with p.mu held. It creates the state
// if necessary.
func (p *Port) updateRemote(incarnation uint64, change func(*remote)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	r, isKnown := p.remotes[incarnation]
	if !isKnown && len(p.remotes) >= maxRemotes {
		p.forgetRemotes()
	}
	change(&r)
	p.remotes[incarnation] = r
}

// forgetRemotes forgets the quarter of the replicas that has been silent for longest. Without it, p.remotes
// would grow by a thousand former replicas with each deploy of a large fleet. If it forgets a live replica,
// that replica's next hello restores the entry. p.mu is held.
func (p *Port) forgetRemotes() {
	bySilence := slices.SortedFunc(maps.Keys(p.remotes), func(a, b uint64) int {
		return p.remotes[a].lastHeard().Compare(p.remotes[b].lastHeard())
	})
	for _, incarnation := range bySilence[:maxRemotes/4] {
		delete(p.remotes, incarnation)
	}
}

func (r remote) lastHeard() time.Time {
	if r.lastHello.After(r.tunnel.lastDatagram) {
		return r.lastHello
	}
	return r.tunnel.lastDatagram
}
