package cluster

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"math/big"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/port"
)

// certificate returns a certificate that is valid from now on.
func certificate(t *testing.T, life time.Duration) *tls.Certificate {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: time.Now(), NotAfter: time.Now().Add(life)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
}

// countWarnings is a log that counts warnings.
type countWarnings struct {
	slog.Handler
	count *atomic.Int64
}

func (countWarnings) Enabled(_ context.Context, level slog.Level) bool {
	return level == slog.LevelWarn
}

func (c countWarnings) Handle(context.Context, slog.Record) error {
	c.count.Add(1)
	return nil
}

// The log warns two weeks before a certificate expires, or when a quarter of its life is left,
// until the user has renewed the certificate.
func TestCertificateExpires(t *testing.T) {
	const day = 24 * time.Hour
	for _, tt := range []struct{ life, warning time.Duration }{{365 * day, 14 * day}, {20 * day, 5 * day}, {time.Hour, 15 * time.Minute}} {
		synctest.Test(t, func(t *testing.T) {
			var warned atomic.Int64
			warnings := func() int64 { synctest.Wait(); return warned.Load() }
			var current atomic.Pointer[tls.Certificate]
			current.Store(certificate(t, tt.life))
			n := start(t, Config{Log: slog.New(countWarnings{slog.DiscardHandler, &warned})})
			synctest.Wait() // until the node has read its configuration
			n.config.TLS = &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return current.Load(), nil }}
			n.background("watching the certificate", n.watchCertificate)
			time.Sleep(tt.life - tt.warning - time.Second)
			if warnings() != 0 || time.Until(n.Metrics().CertificateExpires).Round(time.Minute) != tt.warning {
				t.Errorf("%d warnings before %v; expires %v", warnings(), tt.warning, n.Metrics().CertificateExpires)
			}
			time.Sleep(2 * time.Second)
			if warnings() != 1 {
				t.Errorf("no warning %v before the end", tt.warning)
			}
			time.Sleep(tt.warning / 2)
			before := warnings()
			current.Store(certificate(t, tt.life))
			time.Sleep(tt.life / 2)
			if before < 2 || warnings() != before {
				t.Errorf("%d warnings before the renewal, and %d later", before, warnings())
			}
		})
	}
}

// A certificate for a day replaces a certificate for a year.
func TestShorterCertificateExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var warned atomic.Int64
		var current atomic.Pointer[tls.Certificate]
		current.Store(certificate(t, 365*24*time.Hour))
		n := start(t, Config{Log: slog.New(countWarnings{slog.DiscardHandler, &warned})})
		synctest.Wait() // until the node has read its configuration
		n.config.TLS = &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return current.Load(), nil }}
		n.background("watching the certificate", n.watchCertificate)
		time.Sleep(time.Minute)
		current.Store(certificate(t, 24*time.Hour))
		time.Sleep(20 * time.Hour)
		if warned.Load() == 0 {
			t.Error("no warning 4 hours before the new certificate expires")
		}
	})
}

func TestValidity(t *testing.T) {
	short, long := certificate(t, time.Hour), certificate(t, 2*time.Hour)
	chain := tls.Certificate{Certificate: [][]byte{long.Certificate[0], short.Certificate[0]}}
	for name, tt := range map[string]struct {
		config *tls.Config
		want   time.Duration // 0 means an error
	}{
		"a chain ends with its first end": {&tls.Config{Certificates: []tls.Certificate{chain}}, time.Hour},
		"a configuration for each connection": {&tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			return &tls.Config{Certificates: []tls.Certificate{*long}}, nil
		}}, 2 * time.Hour},
		"an error": {&tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return nil, errors.New("no file") }}, 0},
		"a panic":  {&tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { panic("no file") }}, 0},
		"nothing":  {&tls.Config{}, 0},
	} {
		_, end, err := port.Validity(tt.config)
		if (err != nil) != (tt.want == 0) || err == nil && time.Until(end).Round(time.Minute) != tt.want {
			t.Errorf("%s: Validity() ends at %v, error %v; want an end in %v (0s means an error)", name, end, err, tt.want)
		}
	}
}
