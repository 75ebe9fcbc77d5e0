//go:build programs

package sidecar

import (
	"fmt"
	"net"
	"regexp"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// tlsSettings matches what the balancers of the docs need only for TLS.
var tlsSettings = regexp.MustCompile(`(?m)^ *(default-server ssl|ssl_|proxy_ssl_).*| ssl( crt .*)?\b`)

// startBalancer starts the HAProxy of the docs before three sidecars, with TLS only if they have it.
// replacements are pairs of an old and a new text. The result has only the address of the API, and the process.
func startBalancer(t *testing.T, sidecars []*sidecar, replacements ...string) *sidecar {
	t.Helper()
	dir, address := t.TempDir(), program.FreeAddress(t)
	config := balancerConfig(t, "haproxy.cfg", sidecars, append(replacements, "bind :7480", "bind "+address))
	process, _ := startProcess(t, dir, nil, "haproxy", "-W", "-db", "-f", write(t, dir, "haproxy.cfg", config))
	program.AwaitPort(t, address)
	return &sidecar{api: address, process: process}
}

// startNginxBalancer is like startBalancer, with the nginx of the docs.
func startNginxBalancer(t *testing.T, sidecars []*sidecar, replacements ...string) *sidecar {
	t.Helper()
	dir, address := t.TempDir(), program.FreeAddress(t)
	// The upstream's name becomes the Host, which sidecars without a token must know.
	config := balancerConfig(t, "nginx.conf", sidecars, append(replacements, "listen 7480", "listen "+address, "upstream shoal", "upstream shop.example", "://shoal", "://shop.example"))
	// One worker is the worst case for capacity, and a service usually starts with a limit of 1,024 files.
	config = strings.Replace(config, "worker_processes auto", "worker_processes 1", 1)
	args := append([]string{"sh", "-c", `ulimit -S -n 1024 && exec "$@"`, "sh"}, program.NginxCommandFor(t, dir, config)...)
	process, _ := startProcess(t, dir, nil, args...)
	program.AwaitPort(t, address)
	return &sidecar{api: address, process: process}
}

// balancerConfig returns a file of deploy/tier, with the addresses of the sidecars.
func balancerConfig(t *testing.T, file string, sidecars []*sidecar, replacements []string) string {
	t.Helper()
	for i, s := range sidecars {
		_, port, _ := net.SplitHostPort(s.operations)
		printed := fmt.Sprintf("10.0.0.%d:7480", i+1)
		replacements = append(replacements, printed+" port 7481", s.api+" port "+port, printed, s.api)
	}
	config := read(t, root+"/deploy/tier/"+file)
	if !sidecars[0].hasTLS {
		config = strings.Replace(tlsSettings.ReplaceAllString(config, ""), "https://", "http://", 1)
	}
	config = strings.NewReplacer(replacements...).Replace(config)
	if strings.Contains(config, "10.0.0.") {
		t.Fatalf("%s would call a host of the docs:\n%s", file, config)
	}
	return config
}
