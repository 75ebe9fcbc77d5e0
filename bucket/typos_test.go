package bucket_test

import (
	"flag"
	"fmt"
	"io"
	"runtime"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/bucket"
)

const (
	semicolon = "write a semicolon"
	noCommas  = "write numbers without commas"
	digits    = "in digits alone"
)

// typos maps the text of a rule, as a hurried user types it, to the cause that its error names.
var typos = map[string]string{
	"5/minute quota = 1000/month calendar":            semicolon,
	"5/minute\nquota = 1000/month calendar":           semicolon,
	"5/minute\u00a0quota=1000/month calendar":         semicolon,
	"5 per 2 minutes fixed quota = 1000/month":        semicolon,
	"5/100ms quota = 1000/month":                      semicolon,
	"5/min quota = 1000/month":                        semicolon,
	"5/minute. quota = 1000/month":                    semicolon,
	`5/minute "my quota" = 1000/month`:                semicolon,
	"5/minute penalty ban = 20/hour":                  semicolon,
	"2 concurrent quota = 1000/month":                 semicolon,
	"2 concurrent policy deny":                        semicolon,
	"5/second; penalty 20/hour quota = 1000/month":    semicolon,
	"rate = 5/minute quota = 1000/month":              semicolon,
	"5/minute low priority 20%":                       semicolon,
	"5/minute; policy deny mode shadow":               semicolon,
	"5/minute; policy local share quota = 1000/month": semicolon,
	"5/minute; mode shadow quota = 1000/month":        semicolon,
	"500/minute; slack 10 1000/day":                   semicolon,
	"500/minute; low priority 20% policy deny":        semicolon,

	"100/minute; penalty = 20/hour fixed":  `penalty takes no =; remove it, or write "penalty" in quotes`,
	"100/minute; Penalty=20/hour fixed":    "penalty takes no =",
	"100/minute; slack = 10/minute":        "slack takes no =",
	"100/minute; slack = 10":               "slack takes no =",
	"100/minute; mode=shadow":              "mode takes no =",
	"100/minute; policy = deny":            "policy takes no =",
	"100/minute; low  priority = 20%":      "low priority takes no =",
	"100/minute; penalty: 20/hour":         "penalty takes no colon",
	"100/minute; # quota = 1000/month":     "has no comments",
	"100/minute; # paid\nquota = 1000/day": "has no comments",

	"9/month calendar from 1 from 17":       "a second from",
	"9/day calendar in UTC in Asia/Kolkata": "a second in",

	"1,000/day":                   noCommas,
	"1,000,000 per month":         noCommas,
	"1,00,000/day":                noCommas,
	"1,5/second":                  noCommas,
	"5/second; quota = 1,000/day": noCommas,
	"5/second; penalty 1,000/day": noCommas,
	"500/second burst 1,000":      noCommas,
	"9000/second; slack 1,000":    noCommas,
	"1.000/day":                   digits,
	"1 000/day":                   digits,
	"1\u202f000/day":              digits,
	"1_000/day":                   digits,
	"10k/day":                     digits,
	"10r/s":                       digits,
	"100 requests per minute":     digits,
}

func TestTyposNameTheirCause(t *testing.T) {
	for text, cause := range typos {
		if r, err := bucket.ParseRule("api", text); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("ParseRule(%q) = %v, %v; want an error with %q", text, r, err, cause)
		}
		if err := parseFlag(new(bucket.Rule), "api: "+text); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("-flag %q = %v, want an error with %q", "api: "+text, err, cause)
		}
	}
}

func parseFlag(value flag.Value, text string) error {
	flags := flag.NewFlagSet("", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	flags.Var(value, "flag", "")
	return flags.Parse([]string{"-flag", text})
}

func TestTyposInFlags(t *testing.T) {
	for _, tt := range []struct {
		value       flag.Value
		text, cause string
	}{
		{new(bucket.Limit), "5/minute quota = 1000/month", semicolon},
		{new(bucket.Limit), "5/minute;quota=1000/month", "write only one limit"},
		{new(bucket.Limit), "penalty = 20/hour", "penalty takes no ="},
		{new(bucket.Limit), "1,000/day", noCommas},
		{new(bucket.Rule), "5/second; penalty: 20/hour", "no name"},
		{new(bucket.Rule), "5/second daily: 100/day", "no name"},
	} {
		if err := parseFlag(tt.value, tt.text); err == nil || !strings.Contains(err.Error(), tt.cause) {
			t.Errorf("-flag %q = %v, want an error with %q", tt.text, err, tt.cause)
		}
	}
}

func TestTyposInChanges(t *testing.T) {
	for change, cause := range map[string]string{
		"9/minute quota = 5000/month calendar": semicolon,
		"mode off quota = 5000/month calendar": semicolon,
		"penalty = 50/hour":                    "penalty takes no =",
		"mode = off":                           "mode takes no =",
		"quota = 5,000/month calendar":         noCommas,
	} {
		if r, err := apply("5/minute; quota = 1000/month calendar", change); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("apply(%q) = %v, %v; want an error with %q", change, r, err, cause)
		}
	}
}

func TestTextsThatOnlyResembleTypos(t *testing.T) {
	for text, want := range map[string]string{
		"24/7 = 5/second":                     "24/7 = 5 per 1 second",
		"24/7 support = 5/second":             "24/7 support = 5 per 1 second",
		"10 percent = 5/second":               "10 percent = 5 per 1 second",
		"10 percent more = 5/second":          "10 percent more = 5 per 1 second",
		"5/second = 5/second":                 "5/second = 5 per 1 second",
		"5/minute; penalty ban = 20/hour":     "5 per 1 minute; penalty ban = 20 per 1 hour",
		"burst = 5/second":                    "burst = 5 per 1 second",
		`"5/minute quota" = 5/second`:         `"5/minute quota" = 5 per 1 second`,
		`"#1" = 5/second`:                     `"#1" = 5 per 1 second`,
		"5/second burst 10,100/hour":          "5 per 1 second burst 10; 100 per 1 hour",
		`5/second; penalty "penalty" = 1/day`: `5 per 1 second; penalty "penalty" = 1 per 1 day`,
	} {
		if r, err := bucket.ParseRule("api", text); err != nil || r.Text() != want {
			t.Errorf("ParseRule(%q) = %v, %v; want %s", text, r, err, want)
		}
	}
}

// allocatedBy returns the number of bytes that f allocates.
func allocatedBy(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func TestOversizedTextsAreRefusedCheaply(t *testing.T) {
	for _, size := range []int{4096, 1e6} {
		commas := strings.Repeat(",", size)
		for name, parse := range map[string]func() (any, error){
			"ParseRule":   func() (any, error) { return bucket.ParseRule("api", commas) },
			"ParseChange": func() (any, error) { return bucket.ParseChange(commas) },
			"ParseLimits": func() (any, error) { return bucket.ParseLimits(commas) },
		} {
			var err error
			if bytes := allocatedBy(func() { _, err = parse() }); err == nil || bytes > 50_000 {
				t.Errorf("%s(%d commas) = %.100v and allocates %d bytes, want an error and at most 50 kB", name, size, err, bytes)
			}
		}
	}
	if _, err := bucket.ParseRule("api", fmt.Sprintf("%4097s", "5/second")); err == nil || !strings.Contains(err.Error(), "the maximum is 4096") {
		t.Errorf("ParseRule(4097 bytes) = %v, want an error that names the maximum", err)
	}
	if _, err := bucket.ParseRule("api", fmt.Sprintf("%4096s", "5/second")); err != nil {
		t.Errorf("ParseRule(4096 bytes) = %v, want no error", err)
	}
}
