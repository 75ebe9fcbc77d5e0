package test

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

// A cluster has a crash and a split, and logs everything. No log, error or metric has a key or a
// secret.
func TestNothingSecretIsTold(t *testing.T) {
	const key = "alice@example.org"
	simulate(t, func(s *sim) {
		told := &logText{}
		s.start(4, secret(ours), func(c *cluster.Config) {
			c.DigestKey, c.AcceptSecrets, c.DeniedKeys = []byte(theirs), [][]byte{[]byte(theirs)}, 10
			c.Log = slog.New(slog.NewTextHandler(told, &slog.HandlerOptions{Level: slog.LevelDebug}))
			c.Log.Debug("starting", "config", *c)
			fmt.Fprintf(told, "%v %+v %#v %s", *c, *c, *c, *c)
		})
		s.settle()
		s.kill(s.replicas[3])
		for _, r := range s.replicas {
			for tokens := range int64(3) {
				d, err := r.Take(s.Context(), bucket.MustRule("login", "1/hour"), key, tokens-1)
				fmt.Fprintf(told, "%+v %v %v", d, err, r.Refund(s.Context(), nil, key, d.Receipt))
			}
		}
		s.net.Partition(hosts(s.replicas[:2]), hosts(s.replicas[2:]))
		time.Sleep(5 * time.Second)
		s.net.HealAll()
		s.settle()
		for _, r := range s.replicas {
			metrics, err := json.Marshal(r.Metrics())
			fmt.Fprintf(told, "%s %v %+v %+v", metrics, err, r.Members(), r.Partitions()[0])
		}
		if !told.has("level=DEBUG") || !told.has("Secret:set") || !told.has("login") {
			s.Errorf("the replicas have told too little for this test:\n%s", told)
		}
		for _, secret := range []string{key, ours, theirs} {
			for _, form := range []string{"%s", "%x", "%v"} {
				if text := fmt.Sprintf(form, []byte(secret)); told.has(text) {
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
	simulate(t, func(s *sim) {
		victims := s.start(3, secret(ours))
		s.seeds = []string{"10.0.0.4" + gossipPort}
		models := s.start(3, secret(theirs), func(c *cluster.Config) {
			c.Name = map[string]string{"node-4": "node-1", "node-5": "node-2", "node-6": "node-3"}[c.Name]
			c.DigestKey = c.Secret
		})
		s.settleWithin(settleTime, victims...)
		s.settleWithin(settleTime, models...)
		rule, count, owned := bucket.MustRule("api", "1/hour"), 0, map[string]int{}
		for i := 0; count < 3000; i++ {
			if key := fmt.Sprint(i); models[0].Owner(rule, key) == "node-1" {
				owned[victims[0].Owner(rule, key)]++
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

// A replica restarts with another DigestKey. The replica takes no partition and doesn't become ready, so a
// rolling deploy stops, and the other replicas keep the limits.
func TestAnotherDigestKey(t *testing.T) {
	simulateReplicas(t, 3, func(s *sim) {
		rule := bucket.MustRule("api", "10/day")
		for i := range 50 {
			s.any().take(rule, fmt.Sprint("user ", i), 10)
		}
		former := s.replicas[2]
		s.leave(former)
		wrong := s.startOn(former.host, func(c *cluster.Config) { c.Name, c.DigestKey = former.Name(), []byte("8f2b0c9d4e7a1635") })
		time.Sleep(10 * time.Second)
		s.join() // a replica with the right key still becomes ready
		if wrong.Ready() || !wrong.log.has("another DigestKey") || !s.replicas[0].log.has("another DigestKey") {
			s.Errorf("ready: %t, or a log doesn't name DigestKey", wrong.Ready())
		}
		for i := range 50 {
			if left := s.any().left(rule, fmt.Sprint("user ", i)); left != 0 {
				s.Errorf("%d tokens are left", left)
			}
		}
	})
}

// The oldest replica has the right DigestKey, whichever key that is. So some replica is always ready.
func TestOldestReplicaHasTheDigestKey(t *testing.T) {
	simulateReplicas(t, 1, func(s *sim) {
		first := s.replicas[0]
		s.seeds = append(s.staleSeeds(), "10.0.0.1", "10.0.0.2")
		second := s.start(1, func(c *cluster.Config) { c.DigestKey = []byte("8f2b0c9d4e7a1635") })[0]
		time.Sleep(10 * time.Second)
		wasReady := second.Ready()
		restarted := s.restart(first)
		time.Sleep(10 * time.Second)
		if wasReady || !second.Ready() || restarted.Ready() {
			s.Errorf("ready: the second replica %t, then %t; the restarted replica %t", wasReady, second.Ready(), restarted.Ready())
		}
	})
}
