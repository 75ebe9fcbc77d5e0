package rules_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/contrib/rules"
)

func TestSlipsInFiles(t *testing.T) {
	const api = "rules:\n  api: 5/minute; quota = 1000/month calendar\nexceptions:\n  api:\n"
	for text, cause := range map[string]string{
		"rules:\n  api: 5/minute quota = 1000/month calendar":                  "write a semicolon",
		"rules:\n  api: >\n    5/minute\n    quota = 1000/month calendar\n":    "write a semicolon",
		"rules:\n  api: |\n    5/minute\n    quota = 1000/month calendar\n":    "write a semicolon",
		"rules:\n  api:\n    5/minute\n    quota = 1000/month calendar\n":      "write a semicolon",
		"rules:\n  api: >\n    5/minute;\n    # quota = 1000/month calendar\n": "has no comments",
		"rules:\n  api: 100/minute; penalty = 20/hour fixed":                   "penalty takes no =",
		"rules:\n  api: 1,000/day":                                             "write numbers without commas",
		"rules:\n  \u00a0api: 5/minute":                                        "invisible character U+00A0",
		"rules:\n  login: 5/minute\n  \tapi: 9/minute\n":                       "line 3 is indented with a tab",
		"rules:\n  login:\u00a05/minute\n  api: 9/minute\n":                    "line 2 has the invisible character U+00A0",
		"rules:\n  login: 5/minute\n  api:\u00a09/minute\n":                    "line 3 has the invisible character U+00A0",
		"rules:\n  api:\u00a05/minute":                                         "line 2 has the invisible character U+00A0",
		"rules:\n  api:5/minute # at most: 5":                                  "line 2 needs a plain colon and a space",
		"rules:\n  api：5/minute\n  login: 5/minute":                            "line 2 needs a plain colon and a space",
		"rules:\n  - api: 5/minute":                                            "line 2 begins a list",
		"\ufeff```yaml\nrules:\n  api: 5/minute\n```":                          "f:1:1: line 1 is a Markdown fence",
		"~~~\nrules:\n  api: 5/minute\n~~~":                                    "line 1 is a Markdown fence",
		api + "    acme:\u00a09/minute":                                        "line 5 has the invisible character U+00A0",
		api + "    acme: 9/minute quota = 5000/month calendar":                 "write a semicolon",
		api + "    acme: quota = 5,000/month calendar":                         "write numbers without commas",
		api + "    acme\u200b: 0/minute":                                       "invisible character U+200B",
		api + "    10.0.0.0/8\u00a0: 0/minute":                                 "invisible character U+00A0",
	} {
		if _, err := rules.Parse("f", []byte(text)); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("Parse(%q) = %v, want an error with %q", text, err, cause)
		}
	}
}

func parseExceptionFor(key string) error {
	_, err := rules.Parse("f", fmt.Appendf(nil, "rules: {api: 5/minute}\nexceptions: {api: {%q: 0/minute}}", key))
	return err
}

// As the name of a customer, such a key would match nobody, and the banned address would pass.
func TestMistypedAddressesAreRefused(t *testing.T) {
	for _, key := range []string{
		"10.0.0.*", "10.*", "10.0.*.*", "10.0.0.1*", "10.0.0.x", "10.0.X.X", "2001:db8::*", "2001:db8:*",
		"10.0.0.1-10.0.0.9", "10.0.0.1 - 10.0.0.9", "10.0.0.1–10.0.0.9", "10.0.0.1-9", "10.0.0.1..10.0.0.9", "10.0.0.1 to 10.0.0.9", "2001:db8::1-2001:db8::9",
		"10.0.0.0/255.0.0.0", "10.0.0.0 255.0.0.0", "10.0.0.0/0.255.255.255",
		"10.0.0.0/33", "10.0.0.0/08", "10.0.0.0/", `10.0.0.0\8`, "2001:db8::/129", "192.168/16", "10.0.0/24", "10.0.0.",
		"10.0.0.1, 10.0.0.2", "10.0.0.1,10.0.0.2,", "10.0.0.0/8; 192.168.0.0/16", "10.0.0.1 2001:db8::1",
		"10.0.0.0\u00a0/8", "10.0.0.0 / 8", "10.0.0.0/\u200b8", " 10.0.0.1", "10.0.0.0/8\u00a0", "\ufeff10.0.0.1",
		"010.000.000.001", "10.0.0.256", "10.0.0.1:8080", "[2001:db8::1]", "[2001:DB8::1]:443", "fe80::1%eth0",
	} {
		if err := parseExceptionFor(key); err == nil || !strings.Contains(err.Error(), "such as 203.0.113.0/24") && !strings.Contains(err.Error(), "invisible") {
			t.Errorf("Parse(exception for %q) = %v, want an error that shows the valid form", key, err)
		}
	}
}

func TestKeysThatOnlyResembleAddresses(t *testing.T) {
	for _, key := range []string{
		"10.0.0.1/admin", "10.0.0.1/4711", "10.0.0.1/10.0.0.2", "10.0.0.1/%2Fa", "2001:db8::%2F64/%2Fa", // Envoy's keys of two values
		"10.0.0.1|42", "10.0.0.1|10.0.0.2", "10.0.0.1|/files/*", "1:10.0.0.1", "10.0.0.1:ann",
		"4711", "1.2", "1.2.3", "2.x", "123.456.789-09", "12.345.678/0001-95", "2027-01-05", "12:30:45", "aa:bb:cc:dd:ee:ff",
		"acme::billing", "1234::567890", "10.0.0.1.example.com", "ann@10.0.0.1", "Acme, Inc.", "山田\u3000太郎",
	} {
		if err := parseExceptionFor(key); err != nil {
			t.Errorf("Parse(exception for %q) = %v, want no error", key, err)
		}
	}
}

func TestFileWithManyCustomers(t *testing.T) {
	text := []byte("rules:\n  api: quota = 1000/month calendar\nexceptions:\n  api:\n")
	for i := range 15_000 {
		text = fmt.Appendf(text, "    customer-%036d: quota = 5000/month calendar\n", i)
	}
	if _, err := rules.Load(write(t, string(text))); err != nil {
		t.Errorf("Load(%d bytes) = %v, want no error", len(text), err)
	}
}

func TestPlansNameTheirQuotasAlike(t *testing.T) {
	const named, unnamed = "quota = 1000/month calendar", "5000/month calendar from 17"
	for rest, isRefused := range map[string]bool{
		"api@gold: " + unnamed:                        true,
		"api@gold: Quota = " + unnamed:                true,
		"api@gold: 5/day calendar; " + unnamed:        true,
		"api@a: 5/second\n  api@b: " + unnamed:        true,
		"api@gold: quota = " + unnamed:                false,
		"api@gold: " + unnamed + "; " + named:         false,
		"api@trial: trial = " + unnamed:               false,
		"api@daily: 100/day calendar":                 false,
		"api@gold: 5000/month":                        false,
		"other: " + unnamed + "\n  other@a: " + named: true,
		"other: " + unnamed:                           false,
	} {
		_, err := rules.Parse("f", []byte("rules:\n  api: 9/day calendar; "+named+"\n  "+rest))
		if (err != nil) != isRefused || isRefused && !strings.Contains(err.Error(), "keep the spelling that is in use") {
			t.Errorf("Parse(%q beside a named quota) = %v, want it refused: %t", rest, err, isRefused)
		}
	}
}
