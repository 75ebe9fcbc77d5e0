package find

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/catalog"
)

// The names of form fields. A form from this replica may be posted to a replica of another release. The admin
// page there refuses fields that it doesn't know, but accepts any name that begins with FieldPrefix. So a new
// field must have that prefix.
const (
	FieldPrefix   = "field:"             // prefix for the inputs of key functions
	PlanField     = FieldPrefix + "plan" // the customer's plan, under all rules that have it
	customerField = "customer"           // the input of Find, after FieldPrefix
	ExactField    = "exact"              // the final key, which bypasses the key functions
	OwnField      = "own"                // the customer's own limits, as the operator has entered them

	// PreviousField is a hidden field of the lookup form. It has the URL-encoded fields of the lookup whose
	// result the page shows; see KeepChoices.
	PreviousField = FieldPrefix + "previous lookup"
	// checkedPrefix begins the names that CheckedField returns.
	checkedPrefix = FieldPrefix + "checked limit "

	// Each of these is followed by the LimitText of the limit to edit.
	CountPrefix = "count:"
	BurstPrefix = "burst:"
)

// formSelects reports whether rule matches the form's rule and text fields. The text distinguishes
// rules with the same name, such as per-tenant rules.
func formSelects(form url.Values, rule *bucket.Rule) bool {
	text := form.Get("text")
	return MatchesName(rule, form.Get("rule")) && (text == "" || text == rule.Text())
}

// isKeyField reports whether the field with this name selects a key.
func isKeyField(name string) bool {
	return name == "key" || name == ExactField || isCustomerField(name)
}

// isCustomerField reports whether a field is an input of a key function or of Options.Find.
func isCustomerField(name string) bool {
	if name == PlanField || name == PreviousField || strings.HasPrefix(name, checkedPrefix) {
		return false
	}
	return strings.HasPrefix(name, FieldPrefix)
}

// HasKeyField reports whether a form has a field that selects a key, even an empty one.
func HasKeyField(form url.Values) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(form)), isKeyField)
}

// hasInput reports whether a form has a field that selects a key, and isn't blank.
func hasInput(form url.Values) bool {
	isInput := func(name string) bool { return isKeyField(name) && strings.TrimSpace(form.Get(name)) != "" }
	return slices.ContainsFunc(slices.Collect(maps.Keys(form)), isInput)
}

// hasExactKey reports whether a form gives the limiter key itself, in the field "exact". Some
// envoyrls rules use the empty key, so an empty field counts too, unless other fields identify a
// customer.
func hasExactKey(form url.Values) bool {
	if form.Get(ExactField) != "" {
		return true
	}
	return form.Has(ExactField) && form.Get("key") == "" && len(CustomerFields(form)) == 0
}

// readingsOf returns the sets of inputs with which to try a key function; there is at least one set. If the
// form names any of the function's inputs, as in "field:address", those are the only set. Otherwise the
// form's field "key" is tried as each input that identifies a client by itself. For example, if the function
// takes an API key or else an address, there is one set for each of the two.
func readingsOf(form url.Values, source catalog.Source) (readings []catalog.Values) {
	named := catalog.Values{}
	for i, name := range formFields(source) {
		if value := form.Get(FieldPrefix + name); value != "" {
			named[source.Fields[i]] = value
		}
	}
	if len(named) > 0 || len(source.Identifiers) == 0 {
		return []catalog.Values{named}
	}
	for _, name := range source.Identifiers {
		readings = append(readings, catalog.Values{name: form.Get("key")})
	}
	return readings
}

// customerName returns the input for Options.Find in a form, or "".
func customerName(form url.Values) string {
	return strings.TrimSpace(form.Get(FieldPrefix + customerField))
}

// CustomerFields returns the fields of a form that identify a customer.
func CustomerFields(form url.Values) url.Values {
	customer := url.Values{}
	for name, values := range form {
		if isCustomerField(name) && values[0] != "" {
			customer[name] = values
		}
	}
	return customer
}

// CheckedField returns the name of a hidden field for one key under one rule; rule includes the plan. An
// operator can enter a customer's own limits on a card, to check the usage against them. The field remembers
// those limits, so that they still apply after the operator has checked or changed another rule.
func CheckedField(rule, key string) string { return checkedPrefix + strconv.Quote(rule) + key }

// CheckedFields returns the fields of a form that CheckedField has named.
func CheckedFields(form url.Values) url.Values {
	checked := maps.Clone(form)
	maps.DeleteFunc(checked, func(name string, _ []string) bool { return !strings.HasPrefix(name, checkedPrefix) })
	return checked
}

// KeepChoices copies the plan and the own limits of the previous lookup to a form that looks up the same
// customer again. If the operator has changed any field, the customer may be another one, who must
// not inherit them.
func KeepChoices(form url.Values) {
	previous, _ := url.ParseQuery(form.Get(PreviousField)) // the page has encoded it
	form.Del(PreviousField)
	if form.Has(PlanField) { // the operator has just chosen another plan
		return
	}
	if CustomerFields(previous).Encode() != CustomerFields(form).Encode() {
		return
	}
	maps.Copy(form, CheckedFields(previous))
	if previous.Has(PlanField) {
		form.Set(PlanField, previous.Get(PlanField))
	}
}

// LimitText returns a limit in the syntax of rules.
func LimitText(l bucket.Limit) string { return bucket.Change{Limits: []bucket.Limit{l}}.String() }

// ParseLimits parses the limits in a form. They come from the limit field, or from the page's count and burst
// fields. mayDiffer gets the LimitText of a limit, and reports whether the customer may have a count or burst
// of their own under that limit.
func ParseLimits(form url.Values, mayDiffer func(text string) bool) (change bucket.Change, err error) {
	if text := form.Get("limit"); text != "" {
		if change, err = bucket.ParseChange(text); err != nil {
			return change, fmt.Errorf("limit: %w", err)
		}
	}
	if change.HasMode {
		return change, errors.New("limit: must not include a mode; change the mode separately")
	}
	for _, name := range slices.Sorted(maps.Keys(form)) {
		text, isCount := strings.CutPrefix(name, CountPrefix)
		if !isCount || form.Get(name)+form.Get(BurstPrefix+text) == "" {
			continue
		}
		l, err := editedLimit(text, form.Get(name), form.Get(BurstPrefix+text), mayDiffer(text))
		if err != nil {
			return change, fmt.Errorf("%s: %w", text, err)
		}
		change.Limits = append(change.Limits, l)
	}
	if len(change.Limits) == 0 {
		return change, errors.New("limit: missing; enter a new number for at least one limit of the rule")
	}
	return change, nil
}

// editedLimit parses text as a single limit, and replaces its count and burst. An empty count or burst keeps
// the number in text. If mayDiffer is true, keeping a number is an error, because the rule's number would
// silently replace the customer's own.
func editedLimit(text, count, burst string, mayDiffer bool) (l bucket.Limit, err error) {
	change, err := bucket.ParseChange(text)
	if err != nil || len(change.Limits) != 1 {
		return l, errors.New("must be a single limit")
	}
	l = change.Limits[0]
	keepsNumber := count == "" || burst == "" && l.Burst != 0 && count != "0"
	if mayDiffer && keepsNumber {
		return l, errors.New("enter both the count and the burst, because the customer's own may differ from the rule's")
	}
	for field, value := range map[*int64]string{&l.Count: count, &l.Burst: burst} {
		if value == "" {
			continue
		}
		if *field, err = strconv.ParseInt(value, 10, 64); err != nil || *field < 0 {
			return l, fmt.Errorf("%q is not a whole number of at least 0", value)
		}
	}
	if l.Count == 0 { // a limit of 0 denies every request, so drop its burst
		l.Burst = 0
	}
	return l, nil
}
