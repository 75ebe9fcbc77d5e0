package main

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"time"

	"google.golang.org/grpc/peer"

	"github.com/shoal-dev/shoal/transport"
)

// peerOnly is Shoal's transport without a cluster.
type peerOnly struct{ secure bool }

// The incarnations of the two processes.
const (
	ownerIncarnation = 1
	askerIncarnation = 2
)

func (s peerOnly) serve() (address string, err error) {
	creds, err := peerCredentials(s.secure)
	if err != nil {
		return "", err
	}
	l, err := listen(false) // the server adds TLS
	if err != nil {
		return "", err
	}
	server := transport.NewServer(handler{newDecider()}, new(transport.AnswerCache), ownerIncarnation, creds, func(*peer.Peer) uint64 { return askerIncarnation })
	go func() { _ = server.Serve(l) }()
	return l.Addr().String(), nil
}

// handler decides the requests of a peer.
type handler struct{ decider }

func (h handler) Now() int64 { return h.now() }

func (h handler) Decide(c *transport.Exchange, now int64) *transport.Peer {
	h.store.Decide(&c.Request, now, &c.Verdict)
	return nil
}

func (handler) Call(context.Context, uint64, uint8, []byte) ([]byte, error) {
	return nil, errors.New("the benchmark has no calls")
}

func (s peerOnly) connect(ctx context.Context, address string, keys int) (asker, error) {
	creds, err := peerCredentials(s.secure)
	if err != nil {
		return nil, err
	}
	a := &peerAsker{decider: newDecider(), keys: keyNames(keys)}
	var d net.Dialer
	c := transport.PeerConfig{
		Name:        "owner",
		Address:     address,
		Incarnation: ownerIncarnation,
		Dial:        func(ctx context.Context, to string) (net.Conn, error) { return d.DialContext(ctx, "tcp", to) },
		Now:         a.now,
		Self:        askerIncarnation,
		Credentials: creds,
		Silence:     100 * time.Millisecond,
		Log:         slog.New(slog.DiscardHandler),
		Meter:       new(transport.Meter),
		Dialing:     transport.NewDialing(),
		Go:          func(_ string, f func()) { go f() },
	}
	a.peer = transport.Dial(c)
	return answering(ctx, a)
}

type peerAsker struct {
	decider
	peer  *transport.Peer
	calls transport.Exchanges
	keys  []string
}

// requestTimeout is the time that cluster.Node.Take has for other replicas.
const requestTimeout = int64(48 * time.Millisecond)

func (a *peerAsker) ask(i int) error {
	c := a.calls.Get()
	defer a.calls.Put(c)
	c.Request = a.request(a.keys[i])
	if err := a.peer.Ask(c, a.now()+requestTimeout); err != nil {
		return err
	}
	if !c.Verdict.Allowed {
		return errDenied
	}
	return nil
}
