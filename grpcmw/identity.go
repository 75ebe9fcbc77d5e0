package grpcmw

import "github.com/shoal-dev/shoal/internal/middleware"

// identity describes the call that an interceptor has received. It distinguishes one call that passes two
// interceptors from a subrequest that the handler of a batch has sent, even if that subrequest has the same
// method.
type identity struct {
	info    any // the *UnaryServerInfo or *StreamServerInfo, which all interceptors of a call share
	message any // nil for a stream
}

// IsSame implements middleware.Identity.
func (id *identity) IsSame(other middleware.Identity) bool {
	outer := other.(*identity)
	return id.info == outer.info && middleware.AreEqual(id.message, outer.message)
}
