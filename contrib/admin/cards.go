package admin

import (
	"net/url"
	"slices"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/contrib/admin/internal/find"
	"github.com/shoal-dev/shoal/contrib/admin/internal/judge"
	"github.com/shoal-dev/shoal/contrib/admin/internal/wording"
)

// maxPlansListed is the number of plans that a card lists, or offers as buttons.
const maxPlansListed = 8

// lookupSection is the part of the page with the lookup and its cards.
type lookupSection struct {
	Fields        []find.Field
	MissingFields []string   // blank fields without which the lookup has missed buckets
	Plans         []string   // the values of find.PlanField
	Plan          string     // the chosen one, or ""
	Last          url.Values // the fields of the lookup, without the plan
	Customer      url.Values // those of them that identify a customer
	Listed        []card     // the first cards, except those of ByPlan
	ByPlan        []card     // the first of those that depend on the plan, until one is chosen
	ByPlanCount   int
	Omitted       int  // the number of cards that neither list has
	IsDenied      bool // some card is red
	IsUnknown     bool // there is no denial, and no usage, override or exception of the customer's own
}

// A card is a judge.Card on a page.
type card struct {
	judge.Card
	Page   *pageData
	IsOpen bool
}

// lookupSectionOf arranges the cards of a page. That of the last form comes first.
func (a *admin) lookupSectionOf(page *pageData, known []*bucket.Rule) lookupSection {
	last, form := lastLookup(page.Form), page.Form
	s := lookupSection{
		Fields: a.finder.Fields(), MissingFields: a.finder.MissingFields(last), Plans: find.Plans(known), Plan: last.Get(find.PlanField),
		Last: last, Customer: find.CustomerFields(last), IsUnknown: len(page.Cards) > 0 && page.Action == peekAction,
	}
	last.Del(find.PlanField)
	var chosen []card
	for _, c := range page.Cards {
		isOwn := c.Exists() && !c.First().IsSharedByAll || c.IsSpecial()
		s.IsUnknown = s.IsUnknown && !isOwn && !c.Standing.MayExplainDenial()
		s.IsDenied = s.IsDenied || c.Standing == judge.Denied
		switch {
		case c.Name() == form.Get("rule") && (!form.Has(find.ExactField) || c.First().Key == form.Get(find.ExactField)):
			chosen = append(chosen, card{c, page, true})
		case c.Standing == judge.DependsOnPlan && s.Plan == "":
			s.ByPlan = append(s.ByPlan, card{c, page, false})
		default:
			isFirst := len(chosen)+len(s.Listed) == 0
			s.Listed = append(s.Listed, card{c, page, c.Standing.MayExplainDenial() || isFirst && (c.Exists() || c.IsSpecial())})
		}
	}
	s.ByPlanCount = len(s.ByPlan)
	s.Listed, s.ByPlan = firstOf(append(chosen, s.Listed...), wording.MaxListed), firstOf(s.ByPlan, wording.MaxListed)
	s.Omitted = len(page.Cards) - len(s.Listed) - len(s.ByPlan)
	return s
}

func firstOf[T any](list []T, n int) []T { return list[:min(len(list), n)] }

// PlanButtons returns the plans that one click chooses. The lookup form has them all.
func (s lookupSection) PlanButtons() []string { return firstOf(s.Plans, maxPlansListed) }

// MayHaveOwnLimits reports whether the customer may have limits of their own under some rule.
func (s lookupSection) MayHaveOwnLimits() bool {
	return slices.ContainsFunc(s.Listed, card.IsConditional)
}

// Tone returns the CSS class of the verdict. An unused key isn't green, because it may be mistyped.
func (c card) Tone() string {
	return [...]string{
		judge.Denied: "bad", judge.DeniedIfUsual: "warn", judge.Unclear: "warn", judge.Allowed: "good",
		judge.AllowedIfUsual: "plain", judge.Unused: "plain", judge.DependsOnPlan: "warn",
	}[c.Standing]
}

// ListedPlans returns the plans whose verdicts explain that of the card.
func (c card) ListedPlans() []judge.Finding {
	if !c.HasPlans() || !c.Standing.MayExplainDenial() {
		return nil
	}
	return firstOf(c.Findings, maxPlansListed)
}

// Exceptions returns the first plans that have exceptions for the key.
func (c card) Exceptions() []judge.Finding {
	return firstOf(slices.DeleteFunc(slices.Clone(c.Findings), func(f judge.Finding) bool { return f.Exceptions == nil }), maxPlansListed)
}

// IsLimitKnown reports whether the customer has the numbers of the card's limit i.
func (c card) IsLimitKnown(i int) bool { return !c.HasPlans() && !c.First().MayDiffer[i] }

// CanCheck reports whether the operator may enter the customer's own limits.
func (c card) CanCheck() bool {
	return !c.HasPlans() && (slices.Contains(c.First().MayDiffer, true) || len(c.First().Entered.Limits) > 0)
}

// numberField has the inputs for the numbers of one limit.
type numberField struct {
	Limit                bucket.Limit
	IsKnown              bool // the inputs replace the numbers of Limit, and not the customer's own
	CountName, BurstName string
	Draft                url.Values
}

func numberFields(l bucket.Limit, draft url.Values, isKnown bool) numberField {
	return numberField{l, isKnown, find.CountPrefix + find.LimitText(l), find.BurstPrefix + find.LimitText(l), draft}
}

// HasBurst reports whether the form asks for the burst. The customer may have one although the rule has none.
func (f numberField) HasBurst() bool {
	canHaveOne := f.Limit.Algorithm == bucket.TokenBucket || f.Limit.Algorithm == bucket.LeakyBucket
	return f.Limit.Capacity() != f.Limit.Count || !f.IsKnown && canHaveOne && !f.Limit.Calendar
}
