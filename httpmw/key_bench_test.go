package httpmw_test

import (
	"net/http"
	"testing"

	"github.com/shoal-dev/shoal/httpmw"
)

// keyCost is a key function with a request, and the allowed number of allocations: one for the
// text, and those of net/http.
type keyCost struct {
	name    string
	key     httpmw.Key
	request *http.Request
}

func keys(t tester) []keyCost {
	ten := prefixes("10.0.0.0/8", "fd00::/8")
	named := func(header string) httpmw.Key {
		return newAddress(t, httpmw.AddressConfig{TrustedProxies: ten, Header: header})
	}
	from := func(peer string) *http.Request {
		return &http.Request{RemoteAddr: peer, Method: "GET", Header: http.Header{
			"X-Forwarded-For": {"198.51.100.1, 203.0.113.7, 10.0.0.1"},
			"Forwarded":       {`for=198.51.100.1, for="203.0.113.7:4711";proto=https, for=10.0.0.1`},
			"X-Real-Ip":       {"203.0.113.7"},
			"X-User":          {"alice"},
			"Authorization":   {"Bearer mF_9.B5f-4.1JqM"},
			"Cookie":          {"session=31d4d96e407aad42"},
		}}
	}
	v4, v6, proxied := from("203.0.113.7:4711"), from("[2001:db8:1:2::3]:4711"), from("10.0.0.2:80")
	return []keyCost{
		{"address", httpmw.ClientIP(), v4},
		{"address, IPv6", httpmw.ClientIP(), v6},
		{"X-Forwarded-For", httpmw.ClientIP(ten...), proxied},
		{"Forwarded", named("Forwarded"), proxied},
		{"X-Real-IP", named("X-Real-IP"), proxied},
		{"past the proxies", httpmw.ClientIP(ten...), v4},
		{"header", httpmw.Header("X-User"), v4},
		{"no header", httpmw.Header("X-Absent"), v4},
		{"cookie", httpmw.Cookie("session"), v4},
		{"bearer", httpmw.Bearer(), v4},
		{"method", httpmw.Method(), v4},
		{"all", httpmw.All(httpmw.Method(), httpmw.ClientIP()), v4},
		{"first of", httpmw.FirstOf(httpmw.Header("X-Absent"), httpmw.ClientIP()), v4},
	}
}

func BenchmarkKey(b *testing.B) {
	for _, k := range keys(b) {
		b.Run(k.name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				_, _ = k.key.Key(k.request)
			}
		})
	}
}
