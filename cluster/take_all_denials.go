package cluster

import (
	"cmp"
	"context"
	"slices"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster/internal/denials"
	"github.com/shoal-dev/shoal/internal/store"
)

// This file makes a repeated refusal of TakeAll cheap: the keys that were denied come first, and
// if one is denied again, the owners of the others aren't asked.

// suspect is a charge whose key was denied recently.
type suspect struct {
	index int
	request
}

// suspects leaves out the rules that refuse nothing, such as those in the mode Shadow.
func (g group) suspects() (list []suspect) {
	for i, c := range g.charges {
		if !g.wasDenied(g.node.digest(c.Rule, c.Key)) {
			continue
		}
		r := g.node.newRequest(c.Rule, c.Key, store.Request{Op: store.Take, Tokens: c.Tokens})
		if r.rule.Mode() == bucket.Enforce {
			list = append(list, suspect{i, r})
		}
	}
	return list
}

// joinProbe is denials.Cache.Join for the whole call, under the key that was denied last.
//
// A flooded key gets one token back. Until a request has taken it, every peek at the key succeeds.
// If only the Takes joined the probe, the whole flood would meanwhile ask the owners of all its
// keys.
func (g group) joinProbe(ctx context.Context, suspects []suspect) *denials.Probe {
	if len(suspects) == 0 {
		return nil
	}
	cache := &g.node.denials
	last := slices.MaxFunc(suspects, func(a, b suspect) int {
		return cmp.Compare(cache.LastDenied(a.Digest), cache.LastDenied(b.Digest))
	})
	return cache.Join(ctx, &last.Request, last.asked, g.node.now)
}

// repeatDenials decides the suspects that this replica can deny by itself, and returns their
// places. It also returns those whose denials last, but must be confirmed by their owners.
func (g group) repeatDenials(suspects []suspect) (repeated, unconfirmed []int) {
	n := g.node
	for _, s := range suspects {
		a, ok := n.denyByOverride(&s.request)
		if !ok {
			a, ok = n.repeatDenial(&s.request)
		}
		switch {
		case ok:
			d := &g.decisions[s.index]
			*d = n.decision(&s.request, a)
			n.count(&s.request, s.subject, g.charges[s.index].Key, a, d)
			repeated = append(repeated, s.index)
		case n.denials.Recall(&s.Request, s.asked, new(store.Verdict)):
			unconfirmed = append(unconfirmed, s.index)
		}
	}
	return repeated, unconfirmed
}

// skippable returns the places that a refused request needn't peek at: the peek would cost a
// message, and no penalty counts its result.
func (g group) skippable(indexes []int) []int {
	return slices.DeleteFunc(slices.Clone(indexes), func(i int) bool {
		c := g.charges[i]
		isLocal := g.node.store.Owns(g.node.digest(c.Rule, c.Key).Partition())
		return isLocal || len(g.node.InForce(c.Rule, c.Key).Penalties()) > 0
	})
}
