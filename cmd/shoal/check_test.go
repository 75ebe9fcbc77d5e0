package main

import (
	"io"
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

func TestCheckWarnsOfKeysThatMatchNobody(t *testing.T) {
	for key, want := range map[string]string{
		"acme, globex":           "give each its own line",
		"acme;globex":            "give each its own line",
		"“globex”":               "quotation marks",
		"„globex“":               "quotation marks",
		`"2001:db8::%2F64/%2Fa"`: "", // the escapes in Envoy's key for a network and a path are no zone of an address
	} {
		var out strings.Builder
		err := check([]string{write(t, "rules: {d/remote_address/path: 5/hour}\nexceptions:\n  d/remote_address/path:\n    "+key+": mode off")}, &out)
		if _, warning, _ := strings.Cut(out.String(), "warning"); err != nil || (warning == "") != (want == "") || !strings.Contains(warning, want) {
			t.Errorf("check(exception for %s) = %v, want no error and the warning %q:\n%s", key, err, want, &out)
		}
	}
}

func TestCheckFindsSlips(t *testing.T) {
	for file, cause := range map[string]string{
		"rules:\n  api: >\n    5/minute\n    quota = 1000/month calendar\n": "write a semicolon",
		"rules:\n  api: 100/minute; penalty = 20/hour fixed":                "penalty takes no =",
		"rules:\n  api: 1,000/day":                                          "write numbers without commas",
		"rules: {api: 5/hour}\nexceptions: {api: {10.0.0.*: 0/hour}}":       "such as 203.0.113.0/24",
	} {
		if err := check([]string{write(t, file)}, io.Discard); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("check(%q) = %v, want an error with %q", file, err, cause)
		}
	}
}

func TestCheckListsSharedExceptionsOnce(t *testing.T) {
	const file = `
rules: {api: 5/hour, api@gold: 9/hour, api@daily: 9/day fixed}
exceptions:
  api: {ann: 1/hour, bob: 2/hour, eve: 3/hour}
  api@daily: {ann: 1/day fixed}
`
	const want = `api: 5 per 1 hour
  except for "ann": 1 per 1 hour
  except for "bob": 2 per 1 hour
  except for "eve": 3 per 1 hour
api@gold: 9 per 1 hour
  except for "ann" and 2 more, as under api
api@daily: 9 per 1 day fixed
  except for "ann" and 2 more, as under api
  warning: the exception for "bob" and 1 more has no effect here: `
	var out strings.Builder
	if err := check([]string{write(t, file)}, &out); err != nil || !strings.HasPrefix(out.String(), want) {
		t.Errorf("check() = %v and prints\n%s\nwant it to begin with\n%s", err, &out, want)
	}
}
