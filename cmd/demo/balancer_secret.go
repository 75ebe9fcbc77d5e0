package main

import (
	"crypto/rand"
	"net/http"

	"github.com/shoal-dev/shoal/contrib/credential"
	"github.com/shoal-dev/shoal/httpmw"
)

// secretHeader carries the secret from the balancer to a replica.
const secretHeader = "X-Demo-Balancer"

// balancerSecret proves to the replicas that a request comes from the demo's own balancer. Only
// then do they trust X-Forwarded-For. The source address is no proof, because all clients on this
// host have the same address as the balancer.
type balancerSecret struct {
	text                  credential.Secret
	directKey, proxiedKey httpmw.Key
}

func newBalancerSecret() *balancerSecret {
	return &balancerSecret{
		text:       credential.New(rand.Text()),
		directKey:  httpmw.ClientIP(),
		proxiedKey: httpmw.TrustHops(1),
	}
}

// addToHeader adds the secret to a request's headers. The caller must have set X-Forwarded-For to the
// client's address.
func (s *balancerSecret) addToHeader(h http.Header) { h.Set(secretHeader, s.text.Reveal()) }

// clientIP is an httpmw.KeyFunc that returns the client's address. It trusts X-Forwarded-For only
// if the request carries the secret.
func (s *balancerSecret) clientIP(r *http.Request) (string, error) {
	if s.text.Matches(r.Header.Get(secretHeader)) {
		return s.proxiedKey.Key(r)
	}
	return s.directKey.Key(r)
}
