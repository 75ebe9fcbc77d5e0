package cluster

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/idle"
)

// maxWarnTime is how long before the end of a certificate the log has a warning. A certificate with a
// short life gets the warning when a quarter of its life is left: automatic renewals come earlier.
const maxWarnTime = 14 * 24 * time.Hour

// watchCertificate warns before the user's certificate expires.
func (n *Node) watchCertificate() {
	for n.ctx.Err() == nil {
		begin, end, err := validity(n.config.TLS)
		warn := min(end.Sub(begin)/4, maxWarnTime)
		left := time.Until(end)
		switch {
		case err != nil:
			n.config.Log.Warn("can't read the certificate in Config.TLS", "error", err)
		case left <= warn:
			n.config.Log.Warn("the certificate in Config.TLS expires soon, and then other replicas reject this replica; renew the certificate", "expires", end)
		}
		pause := left - warn
		if pause <= 0 {
			pause = max(warn/4, time.Minute)
		}
		idle.Sleep(n.ctx, min(pause, time.Hour)) // the next certificate may have a shorter life
	}
}

// validity returns when the user's present certificate for other replicas is valid, with all
// certificates of its chain.
func validity(c *tls.Config) (begin, end time.Time, err error) {
	defer func() {
		if p := recover(); p != nil { // the user's code
			err = fmt.Errorf("cluster: Config.TLS: a function panics: %v", p)
		}
	}()
	hello := &tls.ClientHelloInfo{ServerName: c.ServerName, SupportedVersions: []uint16{tls.VersionTLS13}}
	if c.GetConfigForClient != nil {
		next, err := c.GetConfigForClient(hello)
		if err != nil {
			return begin, end, err
		}
		if next != nil {
			c = next
		}
	}
	var own *tls.Certificate
	if c.GetCertificate != nil {
		own, err = c.GetCertificate(hello)
	} else if len(c.Certificates) > 0 {
		own = &c.Certificates[0]
	}
	if err != nil || own == nil {
		return begin, end, errors.Join(err, errors.New("cluster: Config.TLS: no certificate"))
	}
	for _, der := range own.Certificate {
		certificate, err := x509.ParseCertificate(der)
		if err != nil {
			return begin, end, err
		}
		if end.IsZero() || certificate.NotAfter.Before(end) {
			begin, end = certificate.NotBefore, certificate.NotAfter
		}
	}
	return begin, end, nil
}
