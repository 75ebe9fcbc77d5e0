//go:build programs

package sidecar

import (
	"crypto/tls"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/internal/testutil/certificate"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// startTLSSidecar starts a standalone sidecar with the token. Its certificate and key are in dir/tls.pem.
func startTLSSidecar(t *testing.T, shoal, dir string) *sidecar {
	addresses := program.FreeAddresses(t, 2)
	rules := write(t, dir, "rules.yaml", "rules: {api: 1000/day fixed, jobs: 1 concurrent}")
	start(t, dir, []string{"SHOAL_API_TOKEN=" + token}, shoal, "-rules", rules, "-listen", addresses[0], "-ops", addresses[1], "-tls-cert", "tls.pem", "-tls-key", "tls.pem")
	program.AwaitPort(t, addresses[0])
	program.AwaitPort(t, addresses[1])
	return &sidecar{api: addresses[0], operations: addresses[1], hasTLS: true}
}

// issue returns a certificate with its key.
func issue(t *testing.T, authority *certificate.Authority, name string) string {
	chain, key := authority.Issue(t, name)
	return chain + key
}

// Each client verifies the sidecar's certificate, uses a stream, and keeps it through a renewal.
func TestClientsOverTLS(t *testing.T) {
	t.Parallel()
	shoal := program.BuildSidecar(t)
	trusted, unknown := certificate.NewAuthority(t), certificate.NewAuthority(t)
	for _, kind := range clientKinds {
		t.Run(kind.name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			renew := func(authority *certificate.Authority) {
				setup.Must(t, os.Rename(write(t, dir, "new.pem", issue(t, authority, "sidecar")), filepath.Join(dir, "tls.pem")))
			}
			renew(trusted)
			s := startTLSSidecar(t, shoal, dir)

			roots := write(t, dir, "roots.pem", trusted.PEM)
			driver := kind.start(t, kind.project(t), "SSL_CERT_FILE="+roots, "NODE_EXTRA_CA_CERTS="+roots)
			newClient := func() *client { return driver.newClient(t, fields{"url": "https://" + s.api, "token": token}) }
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

// The balancers of the docs carry streams over TLS, and send the token only to a sidecar that they can verify.
func TestTierOverTLS(t *testing.T) {
	t.Parallel()
	shoal := program.BuildSidecar(t)
	trusted, files := certificate.NewAuthority(t), t.TempDir()
	write(t, files, "balancer.pem", issue(t, trusted, "balancer"))
	roots := write(t, files, "ca.crt", trusted.PEM)
	var drivers []*driver
	for _, kind := range clientKinds {
		drivers = append(drivers, kind.start(t, kind.project(t), "SSL_CERT_FILE="+roots, "NODE_EXTRA_CA_CERTS="+roots))
	}
	upper := trusted.NewIntermediate(t, "upper")
	lower := upper.NewIntermediate(t, "lower")
	for _, tt := range []struct{ name, certificate, want string }{
		{"the right name below two intermediate CAs", issue(t, lower, "shoal.internal") + lower.PEM + upper.PEM, "ok"},
		{"another name", issue(t, trusted, "other.internal"), "ShoalError"},
		{"another authority", issue(t, certificate.NewAuthority(t), "shoal.internal"), "ShoalError"},
	} {
		for _, p := range tierProxies {
			t.Run(tt.name+"/"+p.name, func(t *testing.T) {
				dir := t.TempDir()
				write(t, dir, "tls.pem", tt.certificate)
				s := startTLSSidecar(t, shoal, dir)
				balancer := p.start(t, []*sidecar{s, s, s}, "/etc/shoal", files, "option redispatch 1", "retries 0")
				for _, d := range drivers {
					c := d.newClient(t, fields{"url": "https://" + balancer.api, "token": token})
					if tt.want == "ok" {
						c.awaitStream()
					}
					c.take(fields{"rule": "api", "key": "ann"}).want(tt.want)
				}
				status := statusForHost(t, trusted, balancer.api, "other.internal")
				if isServed := status == http.StatusOK; isServed != (tt.want == "ok") {
					t.Errorf("a call with the Host other.internal = %d, want %s", status, tt.want)
				}
			})
		}
	}
}

// statusForHost sends a request to address, with a Host that HAProxy might take for the name to verify.
func statusForHost(t *testing.T, trusted *certificate.Authority, address, host string) int {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), "GET", "https://"+address+"/openapi.yaml", nil)
	setup.Must(t, err)
	request.Host = host
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: trusted.Pool()}, DisableKeepAlives: true}
	response, err := transport.RoundTrip(request)
	setup.Must(t, err)
	response.Body.Close()
	return response.StatusCode
}

// With the lines of the docs, Python trusts the sidecar's CA beside the system's. It also keeps working
// if gevent patches the process after its first call, as under gunicorn --preload.
func TestPythonWithAPrivateCA(t *testing.T) {
	t.Parallel()
	shoal := program.BuildSidecar(t)
	private, public := certificate.NewAuthority(t), certificate.NewAuthority(t)
	dir, providerDir := t.TempDir(), t.TempDir()
	write(t, dir, "tls.pem", issue(t, private, "sidecar"))
	write(t, providerDir, "tls.pem", issue(t, public, "provider"))
	s, provider := startTLSSidecar(t, shoal, dir), startTLSSidecar(t, shoal, providerDir)
	write(t, dir, "ca.crt", private.PEM)
	write(t, dir, "main.py", `import os, sys, httpx, shoal
client = shoal.Shoal()
client.take(rule="api", key="ann")
print(httpx.get(sys.argv[1]).status_code, flush=True)
if os.fork():
    sys.exit(os.waitstatus_to_exitcode(os.wait()[1]))
import gevent.monkey
gevent.monkey.patch_all()
print(client.take(rule="api", key="ann").answer["remaining"])
`)
	lines := strings.Replace(snippet(t, "security.md", "sh", 1), "/etc/ssl/certs/ca-certificates.crt", write(t, dir, "system.crt", public.PEM), 1)
	command := exec.Command("sh", "-ec", lines+"python3 -W ignore main.py https://"+provider.operations+"/healthz")
	command.Dir, command.Env = dir, append(append(os.Environ(), pythonPath(t)...), exampleEnv("https://"+s.api)...)
	if got, want := program.Must(t, command), "200\n998"; got != want {
		t.Errorf("output = %q, want %q", got, want)
	}
}
