package action

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/admin/internal/find"
	"github.com/shoal-dev/shoal/contrib/admin/internal/format"
)

// AllField applies a change to all keys of a rule (AllKeys), or to all rules (AllRules). An empty or missing
// key or rule never means "all". Otherwise a script with an unset variable, as in key=$KEY, would change the
// rule for every customer.
const (
	AllField = "all"
	AllKeys  = "keys"
	AllRules = "rules"
)

// CheckAllField returns an error if the field "all" has an unknown value, or contradicts another
// field.
func CheckAllField(form url.Values) error {
	switch all := form.Get(AllField); {
	case !form.Has(AllField):
		return nil
	case all != AllKeys && all != AllRules:
		return fmt.Errorf("all: %q is not a scope; send all=keys for all keys of a rule, or all=rules for the kill switch", all)
	case find.HasKeyField(form):
		return fmt.Errorf("all: all=%s contradicts the key; send only one of them", all)
	case all == AllRules && form.Get("rule") != "":
		return errors.New("all: all=rules contradicts the rule; for all keys of that rule, send all=keys")
	}
	return nil
}

// parseUntil parses the end time of an override that begins now: its last day in UTC, an RFC 3339 time, or a
// duration. In a browser, a duration counts from the time of the question rather than the click on Confirm,
// so that the override ends at the time that the question has shown.
func parseUntil(form url.Values) (until time.Time, err error) {
	text, now := form.Get("until"), time.Now()
	asked, _ := time.Parse(time.RFC3339Nano, form.Get(AskedField)) // zero for a script
	if day, err := time.Parse(time.DateOnly, text); err == nil {
		until = day.Add(bucket.Day - time.Second)
	} else if d, err := time.ParseDuration(text); err == nil {
		until = cmp.Or(asked, now).Add(d)
	} else if until, err = time.Parse(time.RFC3339, text); err != nil {
		return until, fmt.Errorf("until: %q is not a valid end time; use a last day such as %s, a time in RFC 3339, or a duration such as 24h", text, now.UTC().Format(time.DateOnly))
	}
	if !until.After(now) || until.Sub(now) > cluster.MaxOverride {
		return until, fmt.Errorf("until: %s must be in the future, and at most 90 days away; a permanent change must be made in code or in the rules file", format.Date(until))
	}
	return until, nil
}
