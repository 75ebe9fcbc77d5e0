package cluster_test

import (
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/test/sim"
)

// A setting of any replica holds on all replicas within a second, and on replicas that join later.
func TestSettingsReachAllReplicas(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 5, func(s *sim.Cluster) {
		rule, other := bucket.MustRule("api", "2/day; mode shadow"), bucket.MustRule("other", "1/day")
		capacity := func(want int64) {
			t.Helper()
			time.Sleep(time.Second)
			for _, r := range s.Replicas {
				if d := r.MustTake(rule, "alice", 0); d.Limit.Count != want {
					t.Errorf("%s: %+v, want a limit of %d", r.Name(), d, want)
				}
			}
		}
		set := func(r *sim.Replica, text string) {
			t.Helper()
			if err := r.SetRule(rule, text, "bob"); err != nil {
				t.Fatal(err)
			}
		}
		set(s.Replicas[3], "5/day")
		capacity(5)
		if got := s.Replicas[0].Settings(); len(got) != 1 || got[0].Rule != "api" || got[0].Text != "5/day" || got[0].By != "bob" || got[0].Replaces != "2 per 1 day" {
			t.Errorf("settings: %+v", got)
		}
		s.Join()
		s.Leave(s.Replicas[3])
		capacity(5)
		set(s.Replicas[1], "7/day")
		capacity(7)

		// Both sides of a split make a change. In the end one holds everywhere.
		s.Net.Partition(sim.Hosts(s.Replicas[:2]), sim.Hosts(s.Replicas[2:]))
		time.Sleep(5 * time.Second)
		set(s.Replicas[0], "10/day")
		set(s.Replicas[4], "20/day")
		time.Sleep(time.Second)
		s.Calm()
		s.Settle()
		time.Sleep(10 * time.Second)
		capacity(s.Replicas[0].MustTake(rule, "alice", 0).Limit.Count)

		set(s.Replicas[2], "")
		capacity(2)
		if err := s.Replicas[0].SetMode(nil, bucket.Off, "carol"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		for _, r := range s.Replicas {
			if d := r.MustTake(other, "alice", 5); !d.Allowed {
				t.Errorf("%s denies while all limits are off: %+v", r.Name(), d)
			}
		}
		if err := s.Replicas[0].SetMode(nil, bucket.Enforce, "carol"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if d := s.Replicas[1].MustTake(other, "alice", 5); d.Allowed {
			t.Errorf("limits are still off: %+v", d)
		}
		if d := s.Replicas[1].MustTake(rule, "alice", 3); !d.Allowed || !d.WouldDeny {
			t.Errorf("the rule has lost its own mode: %+v", d)
		}
	})
}

// The later change counts, and a rule may have any name.
func TestSettingsOfARule(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		r := s.StartAlone()
		for _, name := range []string{"all", "mode of all", "api"} {
			rule := bucket.MustRule(name, "10/day")
			want := func(text string, err error) {
				t.Helper()
				if got := r.InForce(rule).Text(); got != text || err != nil {
					t.Errorf("%s: %s is in force, want %s; %v", name, got, text, err)
				}
			}
			want("10 per 1 day; mode shadow", r.SetMode(rule, bucket.Shadow, "bob"))
			want("20 per 1 day; mode shadow", r.SetRule(rule, "20/day", "bob"))
			want("30 per 1 day", r.SetRule(rule, "30/day; mode enforce", "bob"))
			want("30 per 1 day; mode off", r.SetMode(nil, bucket.Off, "bob"))
			want("30 per 1 day; mode off", r.SetMode(rule, bucket.Shadow, "bob"))
			want("30 per 1 day; mode shadow", r.SetMode(nil, bucket.Enforce, "bob"))
			want("10 per 1 day", r.SetRule(rule, "", "bob"))
		}
		if err := r.SetMode(nil, bucket.Mode(7), "bob"); err == nil || r.Settings() != nil {
			t.Errorf("an unknown mode: %v, %+v", err, r.Settings())
		}
	})
}
