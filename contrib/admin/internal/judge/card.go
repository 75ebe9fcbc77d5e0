package judge

import (
	"cmp"
	"slices"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/admin/internal/find"
)

// A Card is one key under one rule. If the customer may have any of several plans, it has them all.
type Card struct {
	Findings []Finding // one for each plan, sorted by Standing
	Standing Standing
}

// Cards groups findings, and sorts them: possible denials, then keys with special terms, then those with
// usage.
func Cards(found []Finding) (cards []Card) {
	groups := map[find.Group][]Finding{}
	for _, f := range found {
		groups[f.Group()] = append(groups[f.Group()], f)
	}
	for _, f := range found {
		group := groups[f.Group()]
		delete(groups, f.Group())
		if hasPlans := slices.ContainsFunc(group, func(g Finding) bool { return g.Rule.Plan() != f.Rule.Plan() }); hasPlans {
			cards = append(cards, CardOf(group))
			continue
		}
		for i := range group { // two routes may give one name to different limits
			cards = append(cards, CardOf(group[i:i+1]))
		}
	}
	slices.SortStableFunc(cards, func(a, b Card) int { return cmp.Compare(a.rank(), b.rank()) })
	return cards
}

// CardOf returns the card of one key's findings under the plans of a rule.
func CardOf(plans []Finding) Card {
	plans = slices.SortedStableFunc(slices.Values(plans), func(a, b Finding) int { return cmp.Compare(a.Standing, b.Standing) })
	c := Card{Findings: plans}
	switch worst, best := plans[0].Standing, plans[len(plans)-1].Standing; {
	case best.MayExplainDenial():
		c.Standing = best
	case worst.MayExplainDenial():
		c.Standing = DependsOnPlan
	case worst == Allowed && c.IsConditional():
		c.Standing = AllowedIfUsual
	default:
		c.Standing = worst
	}
	return c
}

func (c Card) rank() int {
	if c.Standing < Allowed || !c.IsSpecial() {
		return 2 * int(c.Standing)
	}
	return 2*int(Allowed) - 1
}

// First returns the finding with the lowest Standing.
func (c Card) First() Finding { return c.Findings[0] }

// HasPlans reports whether the customer's plan is unknown.
func (c Card) HasPlans() bool { return len(c.Findings) > 1 }

// Name returns the name of the rule, with the plan if that is known.
func (c Card) Name() string {
	if c.HasPlans() {
		return c.First().Rule.Name()
	}
	return c.First().Rule.FullName()
}

// IsConditional reports whether the customer's own limits decide under some plan.
func (c Card) IsConditional() bool {
	return slices.ContainsFunc(c.Findings, func(f Finding) bool { return f.IsConditional && f.InForce.Mode() == bucket.Enforce })
}

// IsSpecial reports whether the key has an override or an exception of its own.
func (c Card) IsSpecial() bool {
	return slices.ContainsFunc(c.Findings, func(f Finding) bool {
		return len(f.Exceptions) > 0 || slices.ContainsFunc(f.Overrides, func(o cluster.OverrideInfo) bool { return o.Digest != "" })
	})
}

// Exists reports whether the key is blocked, or has used tokens.
func (c Card) Exists() bool { return find.Exists(c.Usage()) }

// Overrides returns the overrides for the key under any of the plans.
func (c Card) Overrides() (all []cluster.OverrideInfo) {
	for _, f := range c.Findings {
		all = appendNew(all, f.Overrides, func(o cluster.OverrideInfo) string { return o.ID })
	}
	return all
}

// Usage returns the key's usage under all plans. Limits that differ only in their numbers count the same
// tokens, so it has the first of them.
func (c Card) Usage() (all bucket.Usage) {
	counter := func(u bucket.LimitUsage) bucket.Limit {
		u.Limit.Count, u.Limit.Burst = 0, 0
		return u.Limit
	}
	for _, f := range c.Findings {
		u := f.Usage
		all.Limits, all.Penalties = appendNew(all.Limits, u.Limits, counter), appendNew(all.Penalties, u.Penalties, counter)
		all.BlockedFor, all.Waiting = max(all.BlockedFor, u.BlockedFor), max(all.Waiting, u.Waiting)
		all.Shared, all.Degraded = all.Shared || u.Shared, all.Degraded || u.Degraded
	}
	return all
}

// appendNew appends those items of more whose IDs list didn't have.
func appendNew[T any, ID comparable](list, more []T, id func(T) ID) []T {
	known := list
	for _, item := range more {
		if !slices.ContainsFunc(known, func(k T) bool { return id(k) == id(item) }) {
			list = append(list, item)
		}
	}
	return list
}
