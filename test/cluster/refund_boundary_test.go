package cluster_test

import (
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/test/sim"
)

// A replica doesn't know when exactly the owner has charged its request. Wherever in a window that
// was, the refund must count for that window: a key gets as much as if the owner had asked itself.
func TestForwardedRefundStaysInItsWindow(t *testing.T) {
	sim.Long(t)
	const distance = 20 * time.Millisecond
	for _, text := range []string{
		"100/minute fixed", "100/minute fixed aligned", "100/minute sliding", "100/minute sliding aligned",
		"100/minute fixed; 1000/hour", "99/second; 100/minute fixed aligned",
	} {
		t.Run(text, func(t *testing.T) {
			sim.RunReplicas(t, 2, func(s *sim.Cluster) {
				owner, requester, rule := s.Replicas[0], s.Replicas[1], bucket.MustRule("api", text)
				s.Net.SetDistance(owner.Host, requester.Host, distance)

				// play opens a window with 1 token, and lets r take 90 so that the owner charges them
				// at the given time in that window. The owner takes 5 more a second later, or
				// when the next window begins. Then r asks for a refund. play returns how many tokens
				// the key has afterwards.
				keys := 0
				play := func(r *sim.Replica, way, at time.Duration) int64 {
					keys++
					key, start := owner.KeyOf(rule, keys), time.Now().Truncate(time.Minute).Add(time.Minute)
					if at > 0 {
						time.Sleep(time.Until(start))
						owner.MustTake(rule, key, 1)
					}
					next := make(chan bucket.Decision, 1)
					time.AfterFunc(time.Until(start.Add(min(at+time.Second, time.Minute))), func() { next <- owner.MustTake(rule, key, 5) })
					time.Sleep(time.Until(start.Add(at - way)))
					d := r.MustTake(rule, key, 90)
					time.Sleep(time.Until(start.Add(at + 10*time.Second)))
					if !d.Allowed || !(<-next).Allowed {
						s.Fatal("a request within the limit was denied")
					}
					r.MustRefund(d.Receipt)
					time.Sleep(time.Until(start.Add(at + 11*time.Second)))
					return owner.Left(rule, key)
				}
				for _, at := range []time.Duration{0, time.Minute / 2, time.Minute - 2*distance, time.Minute - time.Millisecond} {
					local, forwarded := play(owner, 0, at), play(requester, sim.Latency+distance, at)
					if forwarded != local {
						s.Errorf("a charge at %v: %d tokens are left after its refund, want %d", at, forwarded, local)
					}
				}
			})
		})
	}
}
