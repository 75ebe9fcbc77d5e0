package envoyrls

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/contrib/rules"
	"github.com/shoal-dev/shoal/internal/exception"
	"github.com/shoal-dev/shoal/internal/middleware/clientaddr"
	"github.com/shoal-dev/shoal/internal/opaque"
)

// Check returns an error for each rule that can never match a descriptor, that Envoy can't enforce,
// or that has an exception which no descriptor can match. The errors are keyed by the rule's full
// name, and each suggests a fix. Check ignores rules without a "/" in their names.
func Check(set *rules.Set) map[string]error { return newRuleIndex(set).problems }

func neverMatches(format string, args ...any) error {
	return fmt.Errorf("it can never match: "+format, args...)
}

// checkLimits returns an error for limits that Envoy's protocol can't enforce.
func checkLimits(rule *bucket.Rule) error {
	isLeaky := func(l bucket.Limit) bool { return l.Algorithm == bucket.LeakyBucket }
	switch {
	case opaque.IsConcurrent(rule):
		return errors.New("its descriptors get an error, because Envoy doesn't report when a request ends; use a rate limit")
	case slices.ContainsFunc(rule.Limits(), isLeaky):
		return errors.New("a request that would have to wait is denied, because Envoy has no queue; remove leaky (an unnamed limit starts at zero when its algorithm changes)")
	}
	return nil
}

// checkPlan returns an error for a plan such as a/b@gold if the rule a/b is missing. A descriptor selects a
// plan only after it has matched the plan's rule. If a plan worked without its rule, a client could avoid the
// limit by naming no plan.
func checkPlan(set *rules.Set, plan *bucket.Rule) error {
	if _, ok := set.Rule(plan.Name()); !ok {
		return neverMatches("it is the plan %q of a missing rule; add the rule %q, or write an @ in a value as %%40", plan.Plan(), plan.Name())
	}
	return nil
}

// checkedTables caches the result of checkTable for each table of exceptions. All plans of a rule share a
// table, which would otherwise be checked again for each plan.
type checkedTables map[*exception.Table]error

// checkExceptions returns an error for the first exception of a rule that no descriptor can match.
func (checked checkedTables) checkExceptions(rule *bucket.Rule) (first error) {
	for _, table := range exception.Tables(rule) {
		if _, ok := checked[table]; !ok {
			checked[table] = checkTable(table, keysWithoutValue(rule.Name()))
		}
		first = cmp.Or(first, checked[table])
	}
	return first
}

// checkTable returns the first error of checkExceptionKey. It doesn't quote the exception's key, which
// may be a credential.
func checkTable(table *exception.Table, keys []string) error {
	for _, e := range table.List() {
		if err := checkExceptionKey(keys, e.Key); err != nil {
			return fmt.Errorf("with Envoy, its exception %q has no effect: %w", e.Change, err)
		}
	}
	return nil
}

// keysWithoutValue returns the keys in a rule's name whose values form the limiter key.
func keysWithoutValue(name string) (keys []string) {
	_, path, _ := strings.Cut(name, "/")
	for level := range strings.SplitSeq(path, "/") {
		if !strings.Contains(level, "=") {
			keys = append(keys, unescape(level))
		}
	}
	return keys
}

// checkExceptionKey returns an error if an exception for the limiter key text can match no descriptor. keys is
// the result of keysWithoutValue. For example, the limiter keys of the rule edge/tenant/path look like
// "acme/%2Flogin", so an exception for "acme" never matches.
func checkExceptionKey(keys []string, text string) error {
	if len(keys) == 0 && text != "" {
		return errors.New("each key in the rule's name has a value, so all descriptors share one bucket; remove a value from the name (a renamed rule starts at zero)")
	}
	if exception.Network(text).IsValid() {
		if len(keys) == 1 {
			return nil
		}
		return errors.New("an address or a network matches only if exactly one key in the rule's name has no value; add a rule with the address in its name")
	}
	values := splitKey(text, len(keys))
	if len(values) != len(keys) {
		return fmt.Errorf(`its key must have one value for each of %q, with "/" between them; write a slash in a value as %%2F`, keys)
	}
	for i, key := range keys {
		if key == "remote_address" && !isClientAddress(values[i]) {
			return errors.New("the value of remote_address is not an IP address; write an address, or a network as the whole key")
		}
		values[i] = keyOfValue(canonicalValue(key, values[i]))
	}
	if joinKey(values) != text {
		return errors.New("its key isn't normalized as the values of descriptors are; for example, write paths and hosts in lower case, and a token without Bearer")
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
