package cluster_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"math/big"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

const certificateName = "limiter.internal"

// newCertificate returns a self-signed certificate for a replica. change may be nil.
func newCertificate(t *testing.T, change func(*x509.Certificate)) tls.Certificate {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	setup.Must(t, err)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), DNSNames: []string{certificateName}, IsCA: true, BasicConstraintsValid: true,
		NotAfter:    time.Unix(1<<33, 0),
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	if change != nil {
		change(template)
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	setup.Must(t, err)
	parsed, err := x509.ParseCertificate(der)
	setup.Must(t, err)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: parsed}
}

// tlsConfig returns a value for Config.TLS.
func tlsConfig(own tls.Certificate, accepted ...tls.Certificate) *tls.Config {
	c := &tls.Config{Certificates: []tls.Certificate{own}, RootCAs: x509.NewCertPool(), ServerName: certificateName}
	for _, a := range accepted {
		c.RootCAs.AddCert(a.Leaf)
	}
	return c
}

func withTLS(t *tls.Config) sim.Option {
	return func(c *cluster.Config) { secret(ours)(c); c.TLS = t }
}

// Three rolling restarts replace the secret of a cluster, or its certificates. Meanwhile the owners
// decide all requests, and charge each token once.
func TestSecretsChangeUnderLoad(t *testing.T) {
	sim.Long(t)
	before, after := newCertificate(t, nil), newCertificate(t, nil)
	for name, steps := range map[string][]sim.Option{
		"secret": {secret(ours), secret(ours, theirs), secret(theirs, ours), secret(theirs)},
		"certificates": {
			withTLS(tlsConfig(before, before)), withTLS(tlsConfig(before, before, after)),
			withTLS(tlsConfig(after, before, after)), withTLS(tlsConfig(after, after)),
		},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				s.Start(3, steps[0])
				s.Settle()
				rule := bucket.MustRule("api", "1000000/year fixed")
				load := startLoad(s, 5*time.Millisecond, loadRequest{rule, "alice"})
				for _, step := range steps[1:] {
					for range s.Replicas {
						former := s.Replicas[0]
						s.Leave(former)
						s.Add(s.StartOn(former.Host, step, func(c *cluster.Config) { c.Name = former.Name() }))
						s.Settle()
					}
				}
				answers := load.end()
				if bad := slices.Concat(answers.where(denied), answers.where(degraded), answers.where(failed)); len(bad) > 0 {
					s.Errorf("%d bad answers, such as %+v", len(bad), bad[0])
				}
				if left := s.Any().Left(rule, "alice"); left != 1_000_000-int64(len(answers)) {
					s.Errorf("%d tokens left after %d requests", left, len(answers))
				}
			})
		})
	}
}

// The port for requests answers only clients with a certificate for replicas, in TLS 1.3.
func TestStrangeCertificatesAreRejected(t *testing.T) {
	own := newCertificate(t, nil)
	expired := newCertificate(t, func(c *x509.Certificate) { c.NotAfter = time.Unix(1, 0) })
	otherName := newCertificate(t, func(c *x509.Certificate) { c.DNSNames = []string{"billing.internal"} })
	serverOnly := newCertificate(t, func(c *x509.Certificate) { c.ExtKeyUsage = c.ExtKeyUsage[:1] })
	sim.Run(t, func(s *sim.Cluster) {
		r := s.Start(1, withTLS(tlsConfig(own, own, expired, otherName, serverOnly)))[0]
		for _, tt := range []struct {
			name        string
			certificate tls.Certificate
			version     uint16
			answered    bool
		}{
			{"valid", own, tls.VersionTLS13, true},
			{"valid", own, tls.VersionTLS12, false},
			{"expired", expired, tls.VersionTLS13, false},
			{"of another service", otherName, tls.VersionTLS13, false},
			{"for servers only", serverOnly, tls.VersionTLS13, false},
			{"of another authority", newCertificate(t, nil), tls.VersionTLS13, false},
			{"missing", tls.Certificate{}, tls.VersionTLS13, false},
		} {
			conn, err := s.Host(99).Dial(s.Context(), r.Address())
			setup.Must(s, err)
			c := tlsConfig(tt.certificate, own)
			c.MaxVersion, c.NextProtos = tt.version, []string{"h2"}
			_, err = tls.Client(conn, c).Read(make([]byte, 1))
			if (err == nil) != tt.answered {
				s.Errorf("certificate %s, %s: Read() = %v, want success: %t", tt.name, tls.VersionName(tt.version), err, tt.answered)
			}
			_ = conn.Close()
		}
	})
}

// A strange host takes over the address of a crashed replica, and offers TLS 1.2 and 1.3 in turn.
// The other replicas begin a handshake, and send no data.
func TestNothingIsSentInPlainText(t *testing.T) {
	sim.Long(t)
	own, strange := newCertificate(t, nil), newCertificate(t, nil)
	for name, change := range map[string]sim.Option{"secret": secret(ours), "certificates": withTLS(tlsConfig(own, own))} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				s.Start(3, change)
				s.Settle()
				victim := s.Replicas[2]
				_, port, _ := net.SplitHostPort(victim.Address())
				s.Kill(victim)
				victim.Host.Restart()
				listener, err := victim.Host.Listen(":" + port)
				setup.Must(s, err)
				time.AfterFunc(10*time.Second, func() { _ = listener.Close() })
				calls := uint16(0)
				for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
					config := &tls.Config{Certificates: []tls.Certificate{strange}, MaxVersion: tls.VersionTLS12 + calls%2}
					n, err := tls.Server(conn, config).Read(make([]byte, 1))
					if plain := (tls.RecordHeaderError{}); n > 0 || errors.As(err, &plain) {
						s.Errorf("a replica has sent data: %v", err)
					}
					_ = conn.Close()
					calls++
				}
				if calls < 2 {
					s.Errorf("%d calls are too few for this test", calls)
				}
			})
		})
	}
}

// Datagrams have no certificate. Even so, a replica with an expired certificate must lose its
// partitions.
func TestReplicaWithAnExpiredCertificateIsNoMember(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		good := newCertificate(s.T, nil)
		short := newCertificate(s.T, func(c *x509.Certificate) { c.NotAfter = time.Now().Add(time.Minute) })
		others := s.Start(2, withTLS(tlsConfig(good, good, short)))
		s.Start(1, withTLS(tlsConfig(short, good, short)))
		s.Settle()
		time.Sleep(12 * time.Minute)
		s.SettleWithin(0, others...)
		if views := strings.Count(others[0].Log.String(), " members="); views > 4 {
			s.Errorf("%d views, although the other certificates are valid", views)
		}
	})
}
