package cluster_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

// A standby that receives nothing from the owner doesn't know that it was replaced. When the owner
// crashes, it and its substitute ask each other.
func TestOldCopyOverrulesNoCurrentOne(t *testing.T) {
	sim.Long(t)
	for requester, name := range []string{"the replaced standby asks", "its substitute asks"} {
		t.Run(name, func(t *testing.T) {
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				rule := bucket.MustRule("quota", "100/day")
				requester, replaced, owner := s.Replicas[requester], s.Replicas[0], s.Replicas[2]
				keys := keysWith(rule, owner, replaced, 4)
				usedUp, blocked, free, nearlyUsedUp := keys[0], keys[1], keys[2], keys[3]
				s.Net.Hush(owner.Host, replaced.Host)
				for range 50 {
					owner.MustTake(rule, usedUp, 2)
					time.Sleep(100 * time.Millisecond)
				}
				setup.Must(s, owner.Block(s.Context(), rule, blocked, time.Hour))
				owner.MustTake(rule, nearlyUsedUp, 95)
				time.Sleep(time.Second)
				s.Kill(owner)
				for _, key := range []string{usedUp, blocked, free} {
					if d := requester.MustTake(rule, key, 1); d.Allowed != (key == free) {
						s.Errorf("the key %s of %v: allowed is %t", key, keys, d.Allowed)
					}
				}
				var last int64
				for _, tokens := range []int64{10, 5, 5, 5} {
					d, _ := requester.TakeAtMost(s.Context(), rule, nearlyUsedUp, tokens)
					last += d.Receipt.Tokens()
				}
				if last != 5 {
					s.Errorf("got %d of the last 5 tokens", last)
				}
				time.Sleep(10 * time.Second)
				for key, served := range map[string]int64{usedUp: 100, blocked: 0, free: 1, nearlyUsedUp: 95 + last} {
					if u, err := requester.Usage(s.Context(), rule, key); err != nil || u.Limits[0].Used != served {
						s.Errorf("the key %s of %v was served %d tokens, and has the usage %+v: %v", key, keys, served, u, err)
					}
				}
			})
		})
	}
}

// The old copy admits a request, and the current one denies it. The owner gets a report of each, and
// must take the charge back, even though the key is in debt and the caller could have waited.
func TestRefusalAfterAnOldCopyCostsNothing(t *testing.T) {
	sim.Long(t)
	for _, method := range []string{"Take", "Wait"} {
		for requester, name := range []string{"the replaced standby", "its substitute"} {
			t.Run(method+" at "+name, func(t *testing.T) {
				sim.RunReplicas(t, 3, func(s *sim.Cluster) {
					rule := bucket.MustRule("quota", "100/day")
					requester, replaced, owner := s.Replicas[requester], s.Replicas[0], s.Replicas[2]
					key := keysWith(rule, owner, replaced, 1)[0]
					s.Net.Hush(owner.Host, replaced.Host)
					for range 50 {
						owner.MustTake(rule, key, 2)
						time.Sleep(100 * time.Millisecond)
					}
					time.Sleep(time.Second)
					s.Kill(owner)
					ask := map[string]func(context.Context, *bucket.Rule, string, int64) (bucket.Decision, error){"Take": requester.Take, "Wait": requester.Wait}[method]
					for range 3 {
						if d, _ := ask(s.Context(), rule, key, 10); d.Allowed {
							s.Errorf("%s() = %+v, want a refusal", method, d)
						}
					}
					time.Sleep(10 * time.Second)
					if u, err := requester.Usage(s.Context(), rule, key); err != nil || u.Limits[0].Used != 100 {
						s.Errorf("Usage() = %+v, %v; want 100 used", u.Limits, err)
					}
				})
			})
		}
	}
}

// keysWith returns n keys that have the given owner and standby.
func keysWith(rule *bucket.Rule, owner, standby *sim.Replica, n int) (keys []string) {
	for i := 0; len(keys) < n; i++ {
		if l := owner.Locate(rule, fmt.Sprint(i)); l.Owner == owner.Name() && l.Standby == standby.Name() {
			keys = append(keys, fmt.Sprint(i))
		}
	}
	return keys
}
