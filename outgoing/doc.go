// Package outgoing limits the requests that a service sends to others, for example to the API of a
// provider. All replicas of the service share the limit.
//
//	rule := bucket.MustRule("provider", "20/second burst 1")
//	client := &http.Client{
//		Transport: &outgoing.Transport{Limiter: node, Rule: rule}, // node is a *cluster.Node
//		Timeout:   10 * time.Second,
//	}
//
// A [Transport], or an [Interceptor] for gRPC, does two things: it paces requests, and it pauses
// when the provider asks for a pause. By default it never sends a request twice.
//
// # Pacing
//
// Each request waits for its turn: first come, first served over all replicas. It waits for at
// most half of its time, and less if the provider is slow, so that answers still come in time; see
// [Transport.MaxWait]. If the turn would come later, the request fails at once with a [WaitError].
// With Concurrent, it first waits for a slot. A request that gets no connection costs nothing.
//
// A rule such as "20/second" allows 20 requests at once after a rest, and 40 within the first
// second. Many providers count strictly. For them add "burst 1".
//
// The key is the provider's host, so a rule can serve several providers. Requests that can wait,
// such as exports, get a Transport of their own, with rule.LowPriority(20) as the Rule: they leave
// 20 % of the burst to the others. Slots have no priority, and a request holds its slot while it
// waits for tokens. So give that Transport its own Concurrent, with another name.
//
// # Pauses
//
// When a refusal asks for a pause (see [RetryAfter] and [RetryInfo]), its caller gets it at once,
// and no replica sends another request until the pause ends, by default after a minute at most.
// Only requests that are already under way still arrive. Such a pause is a block of the key, so
// Node.Usage shows it, and Node.Reset of Rule and Requests ends it. A rule that isn't enforced
// doesn't pause.
//
// After a pause, one request goes first. The others follow when the provider has answered it, or
// has worked on it for 2 seconds. If it is refused too, a short pause doubles each time, up to a
// minute. The replicas coordinate this under rules whose names begin with "outgoing".
//
// A provider may refuse only some requests, such as those for one channel or with an oversized
// prompt. So for an hour after a pause, a refusal pauses only its own [Transport.Group], as long as
// the provider refuses clearly less than half of the requests. If it refuses everybody, all pause
// again after five refusals at most.
//
// After a crash of its owner, a key has no owner for a second or two. A pause that begins in this
// time may stop only the Transport that got the response. The others pause after their own refusal.
//
// # Requests, tokens and parallel calls
//
// Providers of language models limit all three. Give Rule the tokens, with an estimate from Cost,
// and set Requests and Concurrent. [WithSettle] replaces the estimate by the true cost. A request
// that the provider refuses counts as a request, but gets its tokens back.
//
// A request looks at Rule and Requests first, and begins with the scarcer. So it usually takes
// nothing from one if the other has no turn for it. Otherwise it gives its turn back, as far as
// Node.Wait allows.
//
// # Retries and signatures
//
// Put the Transport below an SDK's retries, and above whatever signs a request:
//
//	SDK with retries → outgoing.Transport → signature or access token → network
//
// Each retry of the SDK then waits for a turn and for the end of a pause, and a signature doesn't
// expire in the queue. Give the SDK an http.Client with the Transport, and give the signing
// RoundTripper, such as oauth2.Transport, as Base. If the SDK signs by itself, as AWS's does, keep
// the wait shorter than the life of a signature. An SDK's timeout for one attempt includes the
// wait.
//
// Without an SDK, [Transport.MaxTries] resends refused requests, but only idempotent ones.
package outgoing
