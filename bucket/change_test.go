package bucket_test

import (
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/bucket"
)

func apply(rule, change string) (*bucket.Rule, error) {
	c, err := bucket.ParseChange(change)
	if err != nil {
		return nil, err
	}
	return bucket.MustRule("api@gold", rule).Apply(c)
}

func TestChangeKeepsWhatItDoesNotMention(t *testing.T) {
	const plan = "5/second; quota = 1000/month calendar from 17; penalty 20/hour; policy deny"
	for _, x := range []struct{ rule, change, want string }{
		{plan, "10/second", strings.Replace(plan, "5/second", "10/second", 1)},
		{plan, "quota = 2000/month calendar from 17", strings.Replace(plan, "1000", "2000", 1)},
		{plan, "2000/month calendar; mode shadow", strings.Replace(plan, "1000", "2000", 1) + "; mode shadow"},
		{"5/second; mode off", "mode enforce", "5/second"},
		{"5/second burst 9", "6/second", "6/second"},
		{"5/hour; peak = 9/hour", "7/hour", "7/hour; peak = 9/hour"},
		{"1000/minute; slack 100", "2000/minute", "2000/minute; slack 100"},
		{"1000/minute; slack 100", "0/minute", "0/minute"},
		{"2 concurrent", "3 concurrent", "3 concurrent"},
	} {
		if got, err := apply(x.rule, x.change); err != nil || got.String() != bucket.MustRule("api@gold", x.want).String() {
			t.Errorf("apply(%q, %q) = %v, %v; want %q", x.rule, x.change, got, err, x.want)
		}
	}
}

// Changes apply one after the other, as a customer's limit, an exception and an override do. Each
// travels as its text, as an override does.
func TestChangeKeepsCallsSpaced(t *testing.T) {
	for _, x := range []struct {
		rule    string
		changes []string
		want    string
	}{
		{"19/second burst 1", []string{"38/second"}, "38/second burst 1"},
		{"19/second leaky burst 5; 900/hour", []string{"38/second leaky; 2000/hour"}, "38/second leaky burst 5; 2000/hour"},
		{"19/second burst 5", []string{"3/second"}, "3/second"},
		{"19/second burst 5", []string{"0/second"}, "0/second"},
		{"19/second burst 1", []string{"38/second burst 4"}, "38/second burst 4"},
		{"19/second burst 1", []string{"38/second burst 38"}, "38/second"},
		{"19/second burst 1", []string{"0/second", "1/second", "38/second"}, "38/second burst 1"},
		{"19/second burst 1", []string{"38/second burst 38", "50/second"}, "50/second"},
		{"19/second", []string{"38/second burst 2", "50/second"}, "50/second burst 2"},
		{"1/second", []string{"38/second"}, "38/second"},
	} {
		rule := bucket.MustRule("provider", x.rule)
		for _, text := range x.changes {
			change, err := bucket.ParseChange(text)
			if err == nil {
				change, err = bucket.ParseChange(change.String())
			}
			if err == nil {
				rule, err = rule.Apply(change)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		if want := bucket.MustRule("provider", x.want); rule.Text() != want.Text() {
			t.Errorf("%q changed by %q = %v, want %v", x.rule, x.changes, rule, want)
		}
	}
}

func TestChangesThatDoNotFit(t *testing.T) {
	for _, x := range []struct{ rule, change, says string }{
		{"5/hour", "5/day", "not one of its limits; change only the count and the burst of 5 per 1 hour"},
		{"5/hour", "5/hour fixed", "not one of its limits"},
		{"5/hour", "q = 9/hour", "not one of its limits"},
		{"q = 5/hour", "q = 5/day", "not one of its limits"},
		{"5/month calendar", "9/month fixed", "not one of its limits"},
		{"5/month calendar", "9/month calendar from 2", "not one of its limits"},
		{"5/hour; penalty 5/day", "9/day", "not one of its limits"},
		{"2 concurrent", "5/hour", "not one of its limits"},
		{"a = 5/hour; b = 9/hour", "7/hour", "add its name"},
		{"a = 5/hour", "7/hour; a = 8/hour", "second time"},
		{"5/hour", "policy deny", "only limits and a mode"},
		{"5/hour", "penalty 5/hour", "only limits and a mode"},
		{"5/hour", "", "part 1"},
	} {
		if got, err := apply(x.rule, x.change); err == nil || !strings.Contains(err.Error(), x.says) {
			t.Errorf("apply(%q, %q) = %v, %v; want an error containing %q", x.rule, x.change, got, err, x.says)
		}
	}
}

func TestPlans(t *testing.T) {
	var gold bucket.Rule
	if err := gold.Set("api@gold: 5/hour"); err != nil || gold.Name() != "api" || gold.Plan() != "gold" || !strings.HasPrefix(gold.String(), "api@gold: ") {
		t.Errorf("Set(api@gold) gives %v, %v; want name api and plan gold", &gold, err)
	}
	for _, name := range []string{"@gold", "api@", "api@gold@2026"} {
		if _, err := bucket.ParseRule(name, "5/hour"); err == nil {
			t.Errorf("ParseRule(name %q) succeeded, want an error", name)
		}
	}
}
