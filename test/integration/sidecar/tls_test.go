//go:build programs

package sidecar

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/internal/testutil/certificate"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// Each client verifies the sidecar's certificate, uses a stream, and keeps it through a renewal.
func TestClientsOverTLS(t *testing.T) {
	t.Parallel()
	shoal := program.BuildSidecar(t)
	trusted, unknown := certificate.NewAuthority(t), certificate.NewAuthority(t)
	for _, kind := range clientKinds {
		t.Run(kind.name, func(t *testing.T) {
			t.Parallel()
			dir, addresses := t.TempDir(), program.FreeAddresses(t, 2)
			renew := func(authority *certificate.Authority) {
				chain, key := authority.Issue(t, "sidecar")
				must(t, os.Rename(write(t, dir, "new.pem", chain+key), filepath.Join(dir, "tls.pem")))
			}
			renew(trusted)
			rules := write(t, dir, "rules.yaml", "rules: {api: 1000/day fixed, jobs: 1 concurrent}")
			start(t, dir, []string{"SHOAL_API_TOKEN=" + token}, shoal, "-rules", rules, "-listen", addresses[0], "-ops", addresses[1], "-tls-cert", "tls.pem", "-tls-key", "tls.pem")
			program.AwaitPort(t, addresses[0])

			roots := write(t, dir, "roots.pem", trusted.PEM)
			driver := kind.start(t, kind.project(t), "SSL_CERT_FILE="+roots, "NODE_EXTRA_CA_CERTS="+roots)
			newClient := func() *client { return driver.newClient(t, fields{"url": "https://" + addresses[0], "token": token}) }
			ofAnn := fields{"rule": "api", "key": "ann"}

			old := newClient()
			old.awaitStream()
			// After this renewal, no client can connect, so the old one can only keep its stream.
			renew(unknown)
			if !old.usesStream() {
				t.Error("the renewal has ended the stream")
			}
			if o := newClient().take(ofAnn).next(); o.Kind == "ok" || !strings.Contains(o.Message, "certificate") {
				t.Errorf("take() with an unknown authority = %s %q, want an error about the certificate", o.Kind, o.Message)
			}

			renew(trusted)
			slotOfAnn := fields{"rule": "jobs", "key": "ann", "wait": 60}
			charge, slot := old.take(fields{"rule": "api", "key": "ann", "cost": 500}).ok(), old.slot(slotOfAnn).holding()
			renew(trusted)
			next := newClient().slot(slotOfAnn)
			charge.settle(1).ok()
			slot.send("end").ok()
			next.holding().send("end").ok()
			if got := newClient().take(ofAnn).want("ok").Answer["remaining"]; got != 998.0 {
				t.Errorf("take() after the renewal leaves %v tokens, want 998", got)
			}
		})
	}
}
