package certificate

import (
	"crypto/rand"
	"crypto/x509"
	"testing"
	"time"
)

// NewIntermediate returns an authority that a has signed. Servers send its PEM after their certificate.
func (a *Authority) NewIntermediate(t testing.TB, name string) *Authority {
	key := newKey(t)
	template := newTemplate(name, time.Now())
	template.IsCA, template.KeyUsage = true, x509.KeyUsageCertSign
	der, err := x509.CreateCertificate(rand.Reader, template, a.certificate, key.Public(), a.key)
	check(t, err)
	certificate, err := x509.ParseCertificate(der)
	check(t, err)
	return &Authority{encode("CERTIFICATE", der), certificate, key}
}
