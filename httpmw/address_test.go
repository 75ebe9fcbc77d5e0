package httpmw_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/middleware"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// Each function reads its own header, and no other.
func TestHeadersOfAddresses(t *testing.T) {
	ten := prefixes("10.0.0.0/8")
	r := &http.Request{RemoteAddr: "10.0.0.2:80", Header: http.Header{
		"X-Forwarded-For": {"203.0.113.1", "203.0.113.2"}, "Forwarded": {"for=203.0.113.3"}, "X-Real-Ip": {"2001:db8:1:2::3"},
	}}
	r = r.WithContext(middleware.WithLogger(t.Context(), setup.Log(t)))
	isKey(t, httpmw.ClientIP(), r, "10.0.0.2")
	isKey(t, httpmw.ClientIP(ten...), r, "203.0.113.2")
	isKey(t, httpmw.TrustHops(2), r, "203.0.113.1")
	isKey(t, httpmw.TrustHeader("x-real-ip"), r, "2001:db8:1:2::/64")
	isKey(t, httpmw.TrustHeader("Fly-Client-IP"), r, "10.0.0.2")
	isKey(t, newAddress(t, httpmw.AddressConfig{TrustedProxies: ten, Header: "forwarded", PrefixV4: 24}), r, "203.0.113.0/24")
	r.Header.Del("X-Forwarded-For")
	isKey(t, httpmw.ClientIP(ten...), r, "10.0.0.2")
	noKey(t, httpmw.TrustHops(1), &http.Request{RemoteAddr: "pipe"}, "no IP address")
}

func TestAddressConfigFaults(t *testing.T) {
	a, err := httpmw.NewAddress(httpmw.AddressConfig{TrustedHops: 1, Header: "X Real IP", PrefixV4: 33})
	for _, want := range []string{`Header "X Real IP" is not a valid header name`, "PrefixV4 33"} {
		if a != nil || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("NewAddress() = %v, %v; want an error with %q", a, err, want)
		}
	}
}

// The caller may change the slice after the call.
func TestClientIPCopiesItsArgument(t *testing.T) {
	trusted := prefixes("::ffff:10.0.0.0/104")
	key := httpmw.ClientIP(trusted...)
	if trusted[0] != netip.MustParsePrefix("::ffff:10.0.0.0/104") {
		t.Errorf("ClientIP has written %v into its argument", trusted[0])
	}
	trusted[0] = netip.MustParsePrefix("0.0.0.0/0")
	r := &http.Request{RemoteAddr: "203.0.113.7:1", Header: http.Header{"X-Forwarded-For": {"198.51.100.1"}}}
	if got, err := key.Key(r); got != "203.0.113.7" || err != nil {
		t.Errorf("Key() = %q, %v; want 203.0.113.7", got, err)
	}
}

func TestIn(t *testing.T) {
	a := newAddress(t, httpmw.AddressConfig{TrustedProxies: prefixes("10.0.0.0/8")})
	office := prefixes("::ffff:203.0.113.0/120", "2001:db8:1:2::3/128")
	in := a.In(office...)
	clear(office)
	for client, want := range map[string]bool{
		"203.0.113.7": true, "203.0.114.7": false, "2001:db8:1:2::3": true, "2001:db8:1:2::4": false, "10.0.0.3": false,
	} {
		r := &http.Request{RemoteAddr: "10.0.0.2:80", Header: http.Header{"X-Forwarded-For": {client}}}
		if in(r) != want {
			t.Errorf("in(%s) = %v, want %v", client, !want, want)
		}
		r.RemoteAddr = "192.0.2.66:1"
		if in(r) {
			t.Errorf("%s is trusted from an untrusted address", client)
		}
	}
	if in(&http.Request{RemoteAddr: "@"}) {
		t.Error("nowhere is in")
	}
}

// TestUnixSocket uses a real Unix socket, with and without a trusted proxy.
func TestUnixSocket(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	listener, err := net.Listen("unix", path)
	setup.Must(t, err)
	behind := newAddress(t, httpmw.AddressConfig{TrustUnix: true, TrustedProxies: prefixes("10.0.0.0/8")})
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		noKey(t, httpmw.ClientIP(prefixes("10.0.0.0/8")...), r, "no IP address")
		if r.Header.Get("X-Forwarded-For") == "" {
			noKey(t, behind, r, "no IP address")
		} else {
			isKey(t, behind, r, "203.0.113.7")
		}
	}))
	_ = server.Listener.Close()
	server.Listener = listener
	server.Start()
	defer server.Close()
	client := http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", path)
	}}}
	defer client.CloseIdleConnections()
	for _, forwarded := range []string{"203.0.113.7", "198.51.100.1, 203.0.113.7, 10.0.0.1", ""} {
		r, err := http.NewRequest("GET", "http://unix/", nil)
		setup.Must(t, err)
		if forwarded != "" {
			r.Header.Set("X-Forwarded-For", forwarded)
		}
		res, err := client.Do(r)
		setup.Must(t, err)
		_ = res.Body.Close()
	}
	// Without a server, the type of the connection is unknown.
	if _, err := behind.Of(&http.Request{RemoteAddr: "@", Header: http.Header{"X-Forwarded-For": {"203.0.113.7"}}}); !errors.Is(err, httpmw.ErrNoKey) {
		t.Errorf("Of(request without an IP address) = %v, want ErrNoKey", err)
	}
}

func newAddress(t tester, cfg httpmw.AddressConfig) *httpmw.Address {
	t.Helper()
	a, err := httpmw.NewAddress(cfg)
	if err != nil {
		t.Fatalf("NewAddress: %v", err)
	}
	return a
}

func TestUntrustedProxyIsLoggedOnce(t *testing.T) {
	ingress := netip.MustParsePrefix("10.0.0.0/24")
	for _, tt := range []struct {
		name            string
		key             httpmw.Key
		peer, forwarded string
		warnings        int
	}{
		{"no trust", httpmw.ClientIP(), "10.0.0.1", "203.0.113.7", 1},
		{"the shared address space", httpmw.ClientIP(), "100.64.3.1", "203.0.113.7", 1},
		{"a link-local proxy", httpmw.ClientIP(), "169.254.1.1", "203.0.113.7", 1},
		{"a sidecar", httpmw.ClientIP(), "[::1]", "203.0.113.7", 1},
		{"the wrong network", httpmw.ClientIP(ingress), "10.0.1.1", "203.0.113.7", 1},
		{"a private client behind a trusted proxy", httpmw.ClientIP(ingress), "10.0.0.1", "192.168.0.7", 0},
		{"a private client behind a trusted hop", httpmw.TrustHops(1), "10.0.0.1", "192.168.0.7", 0},
		{"a private client", httpmw.ClientIP(), "10.0.0.1", "", 0},
		{"a forged header", httpmw.ClientIP(), "203.0.113.7", "10.0.0.1", 0},
	} {
		var log strings.Builder
		h := httpmw.New(newNode(t), tt.key, logTo(&log)).Rule("api", "9/day").Wrap(silent())
		for range 3 {
			r := httptest.NewRequest("GET", "/", nil)
			r.RemoteAddr = tt.peer + ":4711"
			if tt.forwarded != "" {
				r.Header.Set("X-Forwarded-For", tt.forwarded)
			}
			h.ServeHTTP(httptest.NewRecorder(), r)
		}
		if n := strings.Count(log.String(), "a proxy that isn't trusted"); n != tt.warnings {
			t.Errorf("%s: %d warnings, want %d", tt.name, n, tt.warnings)
		}
	}
}

func prefixes(texts ...string) []netip.Prefix {
	list := make([]netip.Prefix, len(texts))
	for i, s := range texts {
		list[i] = netip.MustParsePrefix(s)
	}
	return list
}

// A client behind a translator is in the networks of its IPv4 address, but never becomes a trusted
// proxy by it.
func TestNetworksOfTranslatedClients(t *testing.T) {
	network := netip.MustParsePrefix("192.0.2.0/24")
	address, err := httpmw.NewAddress(httpmw.AddressConfig{TrustedProxies: []netip.Prefix{network}})
	setup.Must(t, err)
	for _, client := range []string{"64:ff9b::192.0.2.33", "64:ff9b:1::192.0.2.33", "64:ff9b:1:0:c0:2:2100:0", "64:ff9b:1:c0:0:221::", "64:ff9b:1:c000:2:2100::"} {
		r := &http.Request{RemoteAddr: "[" + client + "]:1", Header: http.Header{"X-Forwarded-For": {"203.0.113.7"}}}
		if key, _ := address.Key(r); key != "192.0.2.33" || !address.In(network)(r) {
			t.Errorf("%s has the key %s, in the network: %t", client, key, address.In(network)(r))
		}
	}
}
