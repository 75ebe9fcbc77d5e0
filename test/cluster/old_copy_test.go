package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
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
				var keys []string
				for i := 0; len(keys) < 4; i++ {
					if l := owner.Locate(rule, fmt.Sprint(i)); l.Owner == owner.Name() && l.Standby == replaced.Name() {
						keys = append(keys, fmt.Sprint(i))
					}
				}
				usedUp, blocked, free, nearlyUsedUp := keys[0], keys[1], keys[2], keys[3]
				s.Net.Hush(owner.Host, replaced.Host)
				for range 50 {
					owner.MustTake(rule, usedUp, 2)
					time.Sleep(100 * time.Millisecond)
				}
				if err := owner.Block(s.Context(), rule, blocked, time.Hour); err != nil {
					s.Fatal(err)
				}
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
