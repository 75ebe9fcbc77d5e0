//go:build programs

package sidecar

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/certificate"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// The docs recommend a tier for more than 1,000 instances, each of which keeps a stream. While a stream is
// being replaced, its client has two.
func TestTierCarriesALargeFleet(t *testing.T) {
	const streams = 2 * 1000
	authority, dir := certificate.NewAuthority(t), t.TempDir()
	write(t, dir, "ca.crt", authority.PEM)
	write(t, dir, "balancer.pem", issue(t, authority, "balancer"))
	write(t, dir, "tls.pem", issue(t, authority, "shoal.internal"))
	s := startTLSSidecar(t, program.BuildSidecar(t), dir)
	config := &tls.Config{RootCAs: authority.Pool(), ClientSessionCache: tls.NewLRUClientSessionCache(1), CurvePreferences: []tls.CurveID{tls.X25519}}
	for _, p := range tierProxies {
		t.Run(p.name, func(t *testing.T) {
			// An idle stream must outlast a slow machine.
			balancer := p.start(t, []*sidecar{s, s, s}, "/etc/shoal", dir, " 40s", " 1h", "proxy_pass", "proxy_read_timeout 1h; proxy_pass")
			open := make([]*rawStream, streams)
			for i := range open {
				open[i] = openRawStream(t, balancer.api, config, i)
				open[i].take(t, i)
			}
			// The balancer has dropped no stream to make room for a later one.
			for i, stream := range open {
				stream.take(t, i)
			}
		})
	}
}

// rawStream is a stream without a client, so that one process can have thousands.
type rawStream struct {
	conn    *tls.Conn
	replies *bufio.Reader
}

func openRawStream(t *testing.T, address string, config *tls.Config, number int) *rawStream {
	conn, err := tls.DialWithDialer(&net.Dialer{Timeout: program.WaitTimeout}, "tcp", address, config)
	if err != nil {
		t.Fatalf("stream %d: %v", number, err)
	}
	t.Cleanup(func() { conn.Close() })
	setup.Must(t, conn.SetDeadline(time.Now().Add(program.WaitTimeout)))
	fmt.Fprintf(conn, "POST /stream HTTP/1.1\r\nHost: shoal\r\nConnection: Upgrade\r\nUpgrade: shoal\r\nShoal-Token: %s\r\n\r\n", token)
	replies := bufio.NewReader(conn)
	response, err := http.ReadResponse(replies, nil)
	if err != nil || response.StatusCode != http.StatusSwitchingProtocols {
		t.Fatalf("stream %d: the upgrade gives %v, %v; want 101", number, response, err)
	}
	return &rawStream{conn: conn, replies: replies}
}

// take makes a call. It also accepts the line with which the sidecar retires a stream after a minute.
func (s *rawStream) take(t *testing.T, number int) {
	setup.Must(t, s.conn.SetDeadline(time.Now().Add(program.WaitTimeout)))
	fmt.Fprintf(s.conn, `/take {"rule": "api", "key": "%d"}`+"\n", number)
	reply, err := s.replies.ReadString('\n')
	if !strings.Contains(reply, `"status":200`) && !strings.HasPrefix(reply, `{"accepted":`) {
		t.Fatalf("stream %d: the reply is %q, %v; want 200", number, reply, err)
	}
}
