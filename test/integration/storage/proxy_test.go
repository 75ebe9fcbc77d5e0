//go:build programs

package storage

import (
	"io"
	"net"
	"sync"
	"testing"

	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/integration/internal/postgres"
)

// proxy passes TCP connections to a server's socket, like a load balancer.
type proxy struct {
	address string

	mu      sync.Mutex
	clients []*net.TCPConn
}

func startProxy(t *testing.T, server *postgres.Server) *proxy {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	setup.Must(t, err)
	p := &proxy{address: listener.Addr().String()}
	var running sync.WaitGroup
	running.Go(func() {
		for {
			client, err := listener.AcceptTCP()
			if err != nil {
				return
			}
			p.mu.Lock()
			p.clients = append(p.clients, client)
			p.mu.Unlock()
			running.Go(func() { relay(client, server.Dir+"/.s.PGSQL.5432") })
		}
	})
	t.Cleanup(func() {
		listener.Close()
		p.resetAll()
		running.Wait()
	})
	return p
}

// relay copies bytes in both directions, until either end closes its connection.
func relay(client net.Conn, socket string) {
	defer client.Close()
	server, err := net.Dial("unix", socket)
	if err != nil {
		return
	}
	var answers sync.WaitGroup
	answers.Go(func() {
		_, _ = io.Copy(client, server)
		client.Close()
	})
	_, _ = io.Copy(server, client)
	server.Close()
	answers.Wait()
}

func (p *proxy) url(user string) string {
	return "postgres://" + user + "@" + p.address + "/postgres?sslmode=disable"
}

// accepted returns the number of connections so far.
func (p *proxy) accepted() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.clients)
}

// resetAll ends all connections with a TCP reset.
func (p *proxy) resetAll() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, client := range p.clients {
		_ = client.SetLinger(0) // fails if the connection is already closed
		client.Close()
	}
}
