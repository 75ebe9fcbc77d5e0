package main

import (
	"strings"
	"testing"
)

func TestCheckWarnsOfExceptionsWithoutEffect(t *testing.T) {
	const plans = "rules: {api: 100/day fixed, api@gold: 1000/hour fixed}\nexceptions: "
	const quota = "rules: {api: quota = 9/month calendar, api@gold: 1000/hour}\nexceptions: "
	for file, want := range map[string]string{ // the rule under which the warning appears
		plans + "{api: {mallory: 0/day fixed}}":                                    "api@gold",
		plans + "{api: {mallory: 0/hour fixed}}":                                   "api",
		plans + "{api: {mallory: 0/day fixed}, api@gold: {eve: 0/hour fixed}}":     "api@gold",
		plans + "{api: {mallory: 0/day fixed}, api@gold: {mallory: 0/hour fixed}}": "",
		plans + "{api: {acme: mode off}}":                                          "",
		quota + "{api: {acme: quota = 99/month calendar}}":                         "",
		quota + "{api: {mallory: quota = 0/month calendar}}":                       "api@gold",

		"rules: {d/remote_address/path: 5/hour}\nexceptions: {d/remote_address/path: {10.0.0.0/8: mode off}}": "d/remote_address/path",
	} {
		var out strings.Builder
		if err := check([]string{write(t, file)}, &out); err != nil {
			t.Fatal(err)
		}
		var rule, got string
		for line := range strings.Lines(out.String()) {
			switch {
			case !strings.HasPrefix(line, " "):
				rule, _, _ = strings.Cut(line, ":")
			case strings.Contains(line, "has no effect"):
				got += strings.Trim(rule, `"`)
			}
		}
		if got != want {
			t.Errorf("check(%q) warns under %q, want under %q:\n%s", file, got, want, &out)
		}
	}
}

// The escapes in Envoy's key for an IPv6 network and a path are no zone of an address.
func TestCheckAcceptsAKeyWithSeveralValues(t *testing.T) {
	const file = "rules: {d/remote_address/path: 5/hour}\nexceptions: {d/remote_address/path: {\"2001:db8::%2F64/%2Fa\": mode off}}"
	var out strings.Builder
	if err := check([]string{write(t, file)}, &out); err != nil || strings.Contains(out.String(), "warning") {
		t.Errorf("check(%q) = %v, want no error and no warning:\n%s", file, err, &out)
	}
}
