package envoyrls

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/contrib/rules"
	"github.com/shoal-dev/shoal/internal/middleware/clientaddr"
)

// Check returns an error for each rule that can never match a descriptor or that Envoy can't
// enforce, keyed by the rule's full name. Each error suggests a fix. Check ignores rules without a
// "/" in their names.
func Check(set *rules.Set) map[string]error { return newRuleIndex(set).problems }

func neverMatches(format string, args ...any) error {
	return fmt.Errorf("it can never match: "+format, args...)
}

// checkLimits returns an error for limits that Envoy's protocol can't enforce.
func checkLimits(rule *bucket.Rule) error {
	isLeaky := func(l bucket.Limit) bool { return l.Algorithm == bucket.LeakyBucket }
	switch {
	case isConcurrent(rule):
		return errors.New("its descriptors get an error, because Envoy doesn't report when a request ends; use a rate limit")
	case slices.ContainsFunc(rule.Limits(), isLeaky):
		return errors.New("a request that would have to wait is denied, because Envoy has no queue; remove leaky")
	}
	return nil
}

// checkPlan returns an error for a plan such as a/b@gold if the rule a/b is missing. That rule is
// required, because a client could otherwise avoid the limit by naming no plan.
func checkPlan(set *rules.Set, plan *bucket.Rule) error {
	if _, ok := set.Rule(plan.Name()); !ok {
		return neverMatches("it is the plan %q of a missing rule; add the rule %q, or write an @ in a value as %%40", plan.Plan(), plan.Name())
	}
	return nil
}

// checkNameSegment returns an error if one key[=value] segment of a rule name can never match an
// entry.
func checkNameSegment(key, value string, hasValue bool) error {
	switch {
	case key == "":
		return neverMatches("a key is empty; write a slash in a value as %%2F")
	case key == planKey:
		return neverMatches("the entry %s chooses a plan; write @ and the plan at the end of the name", planKey)
	case key == costKey:
		return neverMatches("the entry %s only marks a cost; remove it from the name", costKey)
	case strings.Contains(key, "*") || strings.Contains(value, "*"):
		return neverMatches("* is not a wildcard in a rules file; write the key %q without a value", key)
	case !hasValue:
		return nil
	case value == "":
		return neverMatches("the value of %q is empty; write a slash in a value as %%2F, as in path=%%2Flogin", key)
	case isPath(key, value) && strings.ContainsAny(value, "?#"):
		return neverMatches("paths are compared without their queries; remove the query")
	case key == "remote_address" && !isClientAddress(value):
		return neverMatches("%q is not an IP address; for a network, write an exception", value)
	}
	return nil
}

// isClientAddress reports whether value is an IP address, or a limiter key derived from one.
func isClientAddress(value string) bool {
	_, ok := clientaddr.Default().KeyOfText(value)
	return ok
}
