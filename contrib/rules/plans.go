package rules

import (
	"slices"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// plans holds the rules that a name under exceptions stands for: a rule with its plans, or one plan.
type plans struct {
	all []*bucket.Rule
	// byLimit lists the plans that have a given limit, so that checkFit needn't try each exception on
	// every plan.
	byLimit map[limitKey][]*bucket.Rule
}

// limitKey is how a change refers to a limit: by its algorithm and period, and optionally by its name.
type limitKey struct {
	name      string
	algorithm bucket.Algorithm
	per       time.Duration
}

// plansByName returns the plans for each name under which a file may list exceptions.
func (s *Set) plansByName() map[string][]*bucket.Rule {
	byName := map[string][]*bucket.Rule{}
	for rule := range s.All() {
		byName[rule.Name()] = append(byName[rule.Name()], rule)
		if rule.Plan() != "" {
			byName[rule.FullName()] = []*bucket.Rule{rule}
		}
	}
	return byName
}

func newPlans(all []*bucket.Rule) plans {
	byLimit := map[limitKey][]*bucket.Rule{}
	for _, rule := range all {
		for _, l := range rule.Limits() {
			for _, name := range slices.Compact([]string{l.Name, ""}) {
				key := limitKey{name, l.Algorithm, l.Per}
				byLimit[key] = append(byLimit[key], rule)
			}
		}
	}
	return plans{all, byLimit}
}

// checkFit returns nil if the change can be applied to at least one plan. Otherwise it returns the error of
// applying the change to the first plan.
func (p plans) checkFit(change bucket.Change) error {
	candidates := p.all
	for _, l := range change.Limits {
		if having := p.byLimit[limitKey{l.Name, l.Algorithm, l.Per}]; len(having) < len(candidates) {
			candidates = having
		}
	}
	for _, rule := range candidates {
		if _, err := rule.Apply(change); err == nil {
			return nil
		}
	}
	_, err := p.all[0].Apply(change)
	return err
}
