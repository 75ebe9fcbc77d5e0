package main

import (
	"testing"

	"github.com/shoal-dev/shoal/internal/testutil/size"
)

// Each client has its own limit, and can't use the address of another client. The test needs
// several loopback addresses.
func TestForgedAddresses(t *testing.T) {
	size.Long(t)
	t.Parallel()
	d := newDemo(t)
	alice := newClient(t, "127.0.0.2")
	bob := newClient(t, "127.0.0.3")
	path := "/resource/test"
	replica := "http://" + d.replicas[0].server.address() + path

	wantStatus(t, alice.get(d.balancer.url()+path), 200)
	wantStatus(t, bob.get(d.balancer.url()+path), 200)
	for _, forged := range [][]string{
		{"X-Forwarded-For: 192.0.2.1"},
		{"X-Forwarded-For: 192.0.2.2", "X-Forwarded-For: 192.0.2.3"},
		{"X-Forwarded-For: 192.0.2.4", "Connection: X-Forwarded-For"},
		{"X-Forwarded-For: 192.0.2.5", "X-Demo-Balancer: guess"},
		{"X-Forwarded-For: 192.0.2.6", "X-Demo-Balancer: guess", "Connection: X-Demo-Balancer"},
		{"X-Forwarded-For: 192.0.2.7", "X-Demo-Balancer: "},
		{"Forwarded: for=192.0.2.8", "X-Real-IP: 192.0.2.8"},
	} {
		for _, url := range []string{d.balancer.url() + path, replica} {
			if a := alice.get(url, forged...); a.status != 429 {
				t.Errorf("GET %s with %q = %d, want 429", url, forged, a.status)
			}
		}
	}
	// The forged requests were not counted for the forged addresses.
	carol := newClient(t, "127.0.0.4")
	wantStatus(t, carol.get(replica, "X-Forwarded-For: 127.0.0.5"), 200)
	dave := newClient(t, "127.0.0.5")
	wantStatus(t, dave.get(d.balancer.url()+path), 200)
}
