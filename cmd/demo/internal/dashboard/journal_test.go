package dashboard

import (
	"slices"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/ring"
)

func TestJournal(t *testing.T) {
	r := converged(newReplicas(3)...)
	restarted := newReplicas(3)
	withNew2 := converged(r[0], restarted[1], r[2])
	sides := map[string]int{"replica-3": 1}
	seen := func(sides map[string]int, replicas ...replicaState) observation { return observation{replicas, sides} }
	for _, tt := range []struct {
		name    string
		seconds []observation // one for each second
		want    []string
	}{
		{"a crash", []observation{seen(nil, r[0], r[2]), seen(nil, converged(r[0], r[2])...)},
			[]string{"the others have taken over from replica-2, after 1.0 s"}},
		{"a restart before the failover, and another crash", []observation{
			seen(nil, r[0], r[2]), seen(nil, r[0], restarted[1], r[2]), seen(nil, withNew2...), seen(nil, withNew2...),
			seen(nil, withNew2[0], withNew2[2]), seen(nil, converged(r[0], r[2])...),
		}, []string{"replica-2 has joined, after 1.0 s", "the others have taken over from replica-2, after 1.0 s"}},
		{"a zone's crash", []observation{seen(nil, r[1]), seen(nil, r[1]), seen(nil, converged(r[1])...)},
			[]string{majorityGone, "the others have taken over from replica-1, replica-3, after 2.0 s"}},
		{"a split", []observation{
			seen(sides, r...), seen(sides, slices.Concat(converged(r[0], r[1]), converged(r[2]))...),
			seen(nil, slices.Concat(converged(r[0], r[1]), converged(r[2]))...), seen(nil, r...),
		}, []string{"replica-1, replica-2 | replica-3: each side decides alone, after 1.0 s", "all replicas share the limit again, after 1.0 s"}},
		{"a side that crashes and starts again", []observation{
			seen(sides, r...), seen(sides, r[0], r[1]), seen(sides, append(converged(r[0], r[1]), restarted[2])...),
			seen(sides, slices.Concat(converged(r[0], r[1]), converged(restarted[2]))...),
		}, []string{"nobody on its side of the split is left to take over from replica-3", "replica-3 is ready, and counts alone, after 1.0 s"}},
	} {
		j := newJournal(seen(nil, r...))
		var got []string
		for i, o := range tt.seconds {
			for _, l := range j.advance(o, time.Duration(i+1)*time.Second) {
				got = append(got, l.text)
			}
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: log = %q, want %q", tt.name, got, tt.want)
		}
	}
}

// Replicas that have decided separately share no limit until they have settled, although they know each
// other earlier.
func TestUnityAfterADivision(t *testing.T) {
	r := converged(newReplicas(3)...)
	twoOwners := slices.Clone(r)
	twoOwners[2].status.Ownership.Owned = ring.Partitions
	sides := map[string]int{"replica-3": 1}
	for _, tt := range []struct {
		name string
		seen []observation
		want []unity
	}{
		{"a split, and later a crash",
			[]observation{{r, sides}, {twoOwners, nil}, {twoOwners, nil}, {r, nil}, {r[:2], nil}},
			[]unity{split, merging, merging, settled, changing}},
		{"two clusters without a split",
			[]observation{{slices.Concat(converged(r[:2]...), converged(r[2])), nil}, {twoOwners, nil}, {r, nil}},
			[]unity{apart, merging, settled}},
		{"a split whose other side has ended, and a start",
			[]observation{{r, sides}, {converged(r[:2]...), sides}, {twoOwners, nil}},
			[]unity{split, split, changing}},
	} {
		j := newJournal(observation{replicas: r})
		var got []unity
		for _, o := range tt.seen {
			j.advance(o, time.Second)
			got = append(got, j.unity(o))
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: unity() = %q, want %q", tt.name, got, tt.want)
		}
	}
}

func TestDescribeHandoff(t *testing.T) {
	r := record{replicaState: newReplicas(1)[0], sentAtStop: 5}
	for want, final := range map[string]cluster.OwnershipStatus{
		"replica-1 has handed its counts over and left":               {Sent: 9},
		"replica-1 has left before it could hand all its counts over": {Sent: 9, Sending: 1},
		"replica-1 has left, and nobody could take its counts":        {Sent: 5, Owned: 1024},
		"replica-1 has left": {Sent: 5},
	} {
		if got := r.describeHandoff(final); got != want {
			t.Errorf("describeHandoff(%+v) = %q, want %q", final, got, want)
		}
	}
}

func TestOldEventsAreRemoved(t *testing.T) {
	var e events
	for range maxEvents + 5 {
		e.add(1500*time.Millisecond, "kill", "text")
	}
	if len(e) != maxEvents || e[0] != (event{6, 1500, "kill", "text"}) {
		t.Errorf("%d events, the first is %+v; want %d from ID 6", len(e), e[0], maxEvents)
	}
}
