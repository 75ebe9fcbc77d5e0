// Package certificate issues TLS certificates for servers on 127.0.0.1.
package certificate

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"testing"
	"time"
)

// An Authority signs certificates.
type Authority struct {
	PEM string // its own certificate, which clients must trust

	certificate *x509.Certificate
	key         *ecdsa.PrivateKey
}

// NewAuthority returns an authority with a new key.
func NewAuthority(t testing.TB) *Authority {
	key := newKey(t)
	template := newTemplate("authority", time.Now())
	template.IsCA, template.KeyUsage = true, x509.KeyUsageCertSign
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	check(t, err)
	certificate, err := x509.ParseCertificate(der)
	check(t, err)
	return &Authority{encode("CERTIFICATE", der), certificate, key}
}

// Pool returns the roots for a client that trusts only a.
func (a *Authority) Pool() *x509.CertPool {
	pool := x509.NewCertPool()
	pool.AddCert(a.certificate)
	return pool
}

// Issue returns a certificate for the given name and for 127.0.0.1, and its new key.
func (a *Authority) Issue(t testing.TB, name string) (certificatePEM, keyPEM string) {
	return a.IssueAt(t, name, time.Now())
}

// IssueAt is like Issue at another time. The certificate is valid from an hour before it to a day after.
func (a *Authority) IssueAt(t testing.TB, name string, now time.Time) (certificatePEM, keyPEM string) {
	key := newKey(t)
	template := newTemplate(name, now)
	template.DNSNames = []string{name}
	template.IPAddresses = []net.IP{net.IPv4(127, 0, 0, 1)}
	der, err := x509.CreateCertificate(rand.Reader, template, a.certificate, key.Public(), a.key)
	check(t, err)
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	check(t, err)
	return encode("CERTIFICATE", der), encode("PRIVATE KEY", keyDER)
}

func newTemplate(name string, now time.Time) *x509.Certificate {
	return &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, NotBefore: now.Add(-time.Hour), NotAfter: now.Add(24 * time.Hour), BasicConstraintsValid: true,
	}
}

func newKey(t testing.TB) *ecdsa.PrivateKey {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(t, err)
	return key
}

func encode(kind string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
