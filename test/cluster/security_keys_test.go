package cluster_test

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/test/sim"
)

// A cluster has a crash and a split, and logs everything. No log, error or metric has a key or a
// secret.
func TestNothingSecretIsTold(t *testing.T) {
	sim.Long(t)
	const key = "alice@example.org"
	sim.Run(t, func(s *sim.Cluster) {
		told := &sim.Log{}
		s.Start(4, secret(ours), func(c *cluster.Config) {
			c.DigestKey, c.AcceptSecrets, c.TopKeys = []byte(theirs), [][]byte{[]byte(theirs)}, 10
			c.Log = slog.New(slog.NewTextHandler(told, &slog.HandlerOptions{Level: slog.LevelDebug}))
			c.Log.Debug("starting", "config", *c)
			fmt.Fprintf(told, "%v %+v %#v %s", *c, *c, *c, *c)
		})
		s.Settle()
		s.Kill(s.Replicas[3])
		for _, r := range s.Replicas {
			for tokens := range int64(3) {
				d, err := r.Take(s.Context(), bucket.MustRule("login", "1/hour"), key, tokens-1)
				fmt.Fprintf(told, "%+v %v %v", d, err, r.Refund(s.Context(), d.Receipt))
			}
		}
		s.Net.Partition(sim.Hosts(s.Replicas[:2]), sim.Hosts(s.Replicas[2:]))
		time.Sleep(5 * time.Second)
		s.Net.HealAll()
		s.Settle()
		for _, r := range s.Replicas {
			metrics, err := json.Marshal(r.Metrics())
			fmt.Fprintf(told, "%s %v %+v %+v", metrics, err, r.Status().Members, r.Status().Partitions()[0])
		}
		if !told.Has("level=DEBUG") || !told.Has("Secret:set") || !told.Has("login") {
			s.Errorf("the replicas have told too little for this test:\n%s", told)
		}
		for _, secret := range []string{key, ours, theirs} {
			for _, form := range []string{"%s", "%x", "%v"} {
				if text := fmt.Sprintf(form, []byte(secret)); told.Has(text) {
					_, after, _ := strings.Cut(told.String(), text)
					s.Errorf("%q was told, before %q", text, after[:min(100, len(after))])
				}
			}
		}
	})
}

// An attacker knows the names of all replicas, and collects keys with the same owner in another
// cluster. In a cluster with a secret the same keys have different owners.
func TestCraftedKeys(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		victims := s.Start(3, secret(ours))
		s.Seeds = []string{"10.0.0.4" + sim.GossipPort}
		models := s.Start(3, secret(theirs), func(c *cluster.Config) {
			c.Name = map[string]string{"node-4": "node-1", "node-5": "node-2", "node-6": "node-3"}[c.Name]
			c.DigestKey = c.Secret
		})
		s.SettleWithin(sim.SettlePeriod, victims...)
		s.SettleWithin(sim.SettlePeriod, models...)
		rule, count, owned := bucket.MustRule("api", "1/hour"), 0, map[string]int{}
		for i := 0; count < 3000; i++ {
			if key := fmt.Sprint(i); models[0].Locate(rule, key).Assigned == "node-1" {
				owned[victims[0].Locate(rule, key).Assigned]++
				count++
			}
		}
		for _, r := range victims {
			if n := owned[r.Name()]; n < 500 || n > 1500 {
				s.Errorf("%s owns %d of %d keys", r.Name(), n, count)
			}
		}
	})
}

// A replica restarts with another DigestKey. The replica takes no partition and doesn't become
// ready, so a rolling deploy stops, and the other replicas keep the limits.
func TestAnotherDigestKey(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		rule := bucket.MustRule("api", "10/day")
		for i := range 50 {
			s.Any().MustTake(rule, fmt.Sprint("user ", i), 10)
		}
		former := s.Replicas[2]
		s.Leave(former)
		wrong := s.StartOn(former.Host, func(c *cluster.Config) { c.Name, c.DigestKey = former.Name(), []byte("8f2b0c9d4e7a1635") })
		time.Sleep(10 * time.Second)
		s.Join() // a replica with the right key still becomes ready
		if wrong.Ready() || !wrong.Log.Has("another DigestKey") || !s.Replicas[0].Log.Has("another DigestKey") {
			s.Errorf("ready: %t, or a log doesn't name DigestKey", wrong.Ready())
		}
		for i := range 50 {
			if left := s.Any().Left(rule, fmt.Sprint("user ", i)); left != 0 {
				s.Errorf("%d tokens are left", left)
			}
		}
	})
}

// The oldest replica has the right DigestKey, whichever key that is. So some replica is always
// ready.
func TestOldestReplicaHasTheDigestKey(t *testing.T) {
	sim.RunReplicas(t, 1, func(s *sim.Cluster) {
		first := s.Replicas[0]
		s.Seeds = append(staleSeeds(s), "10.0.0.1", "10.0.0.2")
		second := s.Start(1, func(c *cluster.Config) { c.DigestKey = []byte("8f2b0c9d4e7a1635") })[0]
		time.Sleep(10 * time.Second)
		wasReady := second.Ready()
		restarted := s.Restart(first)
		time.Sleep(10 * time.Second)
		if wasReady || !second.Ready() || restarted.Ready() {
			s.Errorf("ready: the second replica %t, then %t; the restarted replica %t", wasReady, second.Ready(), restarted.Ready())
		}
	})
}
