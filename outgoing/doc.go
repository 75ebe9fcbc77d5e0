// Package outgoing limits the requests that a service sends to others, for example to the API of a
// provider. All replicas of the service share the limit.
//
//	rule := bucket.MustRule("provider", "20/second burst 1")
//	client := &http.Client{
//		Transport: &outgoing.Transport{Limiter: node, Rule: rule}, // node is a *cluster.Node
//		Timeout:   10 * time.Second,
//	}
//
// Each request waits for its turn: first come, first served over all replicas. If the turn comes
// after the deadline of the request, the request fails at once. A request without a deadline waits
// for up to an hour.
//
// # Pauses
//
// A provider can ask for a pause. Then no replica sends a request until the end of the pause, except
// requests that are already under way. If the provider has refused a request, the request waits
// again and is sent again. [Transport.MaxTries] and the deadline bound the tries.
//
//	the answer                                                        pause    sent again
//	429 or 503 with Retry-After                                       yes      yes
//	429 or 503 with RateLimit: "name";r=0;t=seconds                   yes      yes
//	another status with RateLimit: "name";r=0;t=seconds               yes      no
//	gRPC: RESOURCE_EXHAUSTED or UNAVAILABLE with RetryInfo            yes      yes
//	another answer                                                    no       no
//
// A request with a body is sent again only if the body can be read again. http.NewRequest sets
// GetBody for a bytes.Buffer, a bytes.Reader and a strings.Reader. In all other cases the caller
// gets the provider's answer.
//
// After a crash of its owner, a key has no owner for a second or two. A pause that begins in this time
// stops only the Transport or Interceptor that has got the answer. The others pause after their own refusal.
//
// # The limit
//
// A rule such as "20/second" allows 20 requests at once after a rest, and 40 within the first second.
// Many providers count strictly. For them add "burst 1".
//
// The key is the provider's host, so a rule can serve several providers. Requests that can wait, such
// as exports, get a Transport of their own, with rule.LowPriority(20) as the Rule: they leave 20 % of
// the burst to the others, and never stand before the others in the queue.
//
// For gRPC see [Interceptor].
package outgoing
