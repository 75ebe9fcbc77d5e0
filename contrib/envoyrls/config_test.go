package envoyrls_test

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/bucket/buckettest"
	"github.com/shoal-dev/shoal/contrib/envoyrls"
	"github.com/shoal-dev/shoal/contrib/rules"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// ruleTexts returns the text of all rules in a configuration.
func ruleTexts(c *envoyrls.Config) string {
	var b strings.Builder
	for rule := range c.All() {
		b.WriteString(rule.String() + "\n")
	}
	return b.String()
}

func TestFaults(t *testing.T) {
	for _, c := range []struct{ text, want string }{
		{"", "c:1:1: the file is empty; add domain: and descriptors:"},
		{"a: [", "c:2:1: invalid YAML: "},
		{"\xff", "invalid YAML: "},
		{"x", "c:1:1: invalid value: "},
		{"descriptors: []", "c:1:1: missing domain; add domain: and a name at the start of the file"},
		{"domain: [d]", "c:1:9: invalid value: "},
		{"domain: d\ndomains: e", `c:2: unknown field "domains"; the fields are domain, descriptors`},
		{"domain: d\n[a]: e", "c:2:1: invalid value: "},
		{"domain: d\ndescriptors: {key: a}", "c:2:14: invalid value: "},
		{"domain: d\ndescriptors:\n  - a", "c:3:5: invalid value: "},
		{"domain: d\ndescriptors:\n  -", "c:1:1: missing key"},
		{"domain: d\ndescriptors:\n  - value: a", "c:3:5: missing key; every descriptor needs a key"},
		{"domain: d\ndescriptors:\n  - {key: a, values: b}", `c:3: unknown field "values"`},
		{"domain: d\ndescriptors:\n  - {key: a, value: b}\n  - {key: a, value: b}", `c:4:5: duplicate key "a" with the value "b", first defined at c:3; keep one`},
		{"domain: d\ndescriptors:\n  - {key: a, value: b*}\n  - {key: a, value: b*}", `c:4:5: duplicate key "a" with the value "b*"`},
		{"domain: d\ndescriptors:\n  - {key: a, descriptors: [{key: b}, {key: b}]}", `c:3:38: duplicate key "b" with the value ""`},
		{"domain: d\ndescriptors:\n  - {key: a, value: b, share_threshold: true}", "c:3:5: share_threshold needs a value with *"},
		{"domain: d\ndescriptors:\n  - {key: a, shadow_mode: maybe}", `c:3:27: invalid value: expected true or false, not "maybe"`},
		{"domain: d\ndescriptors:\n  - {key: a, value_to_metric: [], detailed_metric: 1, quota_mode: 2}", "c:3:31: invalid value: "},
		{"domain: d\ndescriptors:\n  - key: a\n    rate_limit: 5", "c:4:17: invalid value: "},
		{"domain: d\ndescriptors:\n  - key: a\n    rate_limit: {requests_per_unit: 5}", `c:4:17: unknown unit ""; choose second, minute, hour, day, week, month or year`},
		{"domain: d\ndescriptors:\n  - key: a\n    rate_limit: {unit: fortnight, requests_per_unit: 5}", `c:4:17: unknown unit "fortnight"`},
		{"domain: d\ndescriptors:\n  - key: a\n    rate_limit: {unit: unknown, requests_per_unit: 5}", `unknown unit "unknown"`},
		{"domain: d\ndescriptors:\n  - key: a\n    rate_limit: {unit: day, requests_per_unit: 4294967296}", "c:4:48: requests_per_unit must be a whole number"},
		{"domain: d\ndescriptors:\n  - key: a\n    rate_limit: {unit: day, requests_per_unit: -1}", "c:4:48: "},
		{"domain: d\ndescriptors:\n  - key: a\n    rate_limit: {unit: day, unlimited: true}", "c:4:17: an unlimited descriptor can't have a unit"},
		{"domain: d\ndescriptors:\n  - key: a\n    rate_limit: {unlimited: true, name: x, replaces: [{name: x}, {name: }]}", "c:4:55: a limit can't replace itself"},
		{"domain: d\ndescriptors:\n  - key: a\n    rate_limit: {unlimited: true, replaces: [{}]}", "c:4:46: missing name"},
		{"domain: d\ndescriptors:\n  - key: a\n    rate_limit: {unlimited: true, replaces: [b]}", "c:4:46: invalid value: "},
		{"domain: d\ndescriptors:\n  - {key: a, metadata: [b]}", "c:3:24: invalid value: "},
		{"domain: d\ndescriptors: &a [{key: a, <<: *a}]", "cyclic merge"},
		{"&a {domain: d, <<: *a}", "cyclic merge"},
		{"domain: d\ndescriptors: &a\n  - {key: a, descriptors: *a}", "contains itself"},
		{"domain: d\ndescriptors: " + strings.Repeat("[{key: a, descriptors: ", 101) + strings.Repeat("}]", 101), "more than 100 levels of descriptors"},
		{"domain: d\ndescriptors:\n  - {key: a, metadata: &m {b: *m}}", "contains itself"},
	} {
		_, err := envoyrls.ParseConfig("c", []byte(c.text))
		if err == nil || !strings.HasPrefix(err.Error(), c.want) && !strings.Contains(err.Error(), c.want) {
			t.Errorf("ParseConfig(%.80q):\n got %v\nwant %s", c.text, err, c.want)
			continue
		}
		if _, ok := errors.AsType[*rules.Error](err); !ok {
			t.Errorf("ParseConfig(%.80q) returned a %T, want it to wrap a *rules.Error", c.text, err)
		}
	}
}

// envoyproxy/ratelimit loads all of these files, with this limit for the entry a=b.
func TestFilesThatTheReferenceLoads(t *testing.T) {
	const head, five = "domain: d\ndescriptors:\n", "rate_limit: {unit: day, requests_per_unit: 5}"
	limit := func(text string) string { return head + "  - {key: a, rate_limit: {unit: day, " + text + "}}\n" }
	plain := limit("requests_per_unit: 5")
	utf16 := "\xff\xfe" + strings.Join(strings.Split(plain, ""), "\x00") + "\x00"
	for name, c := range map[string]struct {
		text    string
		count   int64
		warning string
	}{
		"underscores":        {limit("requests_per_unit: 1_000"), 1000, ""},
		"hexadecimal":        {limit("requests_per_unit: 0x10"), 16, ""},
		"octal":              {limit("requests_per_unit: 010"), 8, ""},
		"a sign":             {limit("requests_per_unit: +5"), 5, ""},
		"quotes":             {limit("requests_per_unit: '5', unlimited: 'false'"), 5, ""},
		"a repeated mapping": {head + "  - {key: a, rate_limit: {unlimited: true}, " + five + "}", 5, `duplicate "rate_limit"`},
		"no number":          {limit(""), 0, "denies every request"},
		"y and n":            {limit("requests_per_unit: 5, unlimited: n"), 5, ""},
		"a repeated field":   {limit("requests_per_unit: 4, requests_per_unit: 5"), 5, `duplicate "requests_per_unit" replaces the one on line 3`},
		"the wrong level":    {limit("requests_per_unit: 5, shadow_mode: true"), 5, `c:3: "shadow_mode" has no effect at this level`},
		"a name at the top":  {"name: mine\n" + plain, 5, `"name" has no effect`},
		"a second document":  {plain + "---\ndomain: e\n", 5, "only the first document"},
		"a broken document":  {plain + "---\n[", 5, "only the first document"},
		"markers":            {"---\n" + plain + "---\n", 5, ""},
		"a merge key":        {head + "  - {key: x, rate_limit: &r {unit: day, requests_per_unit: 4}}\n  - {key: a, rate_limit: {<<: *r, requests_per_unit: 5}}", 5, ""},
		"a list of merges":   {limit("<<: [{requests_per_unit: 5}, {requests_per_unit: 4}]"), 5, ""},
		"an alias of a list": {"name: &l [{requests_per_unit: 5}]\n" + limit("<<: *l"), 5, `"name" has no effect`},
		"a merge comes last": {limit("requests_per_unit: 4, <<: {requests_per_unit: 5}"), 5, ""},
		"UTF-16":             {utf16, 5, ""},
		"2 MiB":              {plain + strings.Repeat("# "+strings.Repeat("x", 1022)+"\n", 2048), 5, ""},
		"an asterisk as key": {head + "  - {key: '*', share_threshold: true, " + five + "}", 5, ""},
		"a key with one":     {head + "  - {key: 'a*', value: b, " + five + "}", 5, ""},
	} {
		loaded, err := envoyrls.ParseConfig("c", []byte(c.text))
		if err != nil {
			t.Errorf("%s: ParseConfig() = %v, want nil", name, err)
			continue
		}
		if m, _ := loaded.Find("d", request("d", "a=b").Descriptors[0].Entries); m.Rule == nil || m.Rule.Capacity() != c.count || m.Rule.Mode() != bucket.Enforce {
			t.Errorf("%s: Find(a=b).Rule = %v, want an enforced rule with capacity %d", name, m.Rule, c.count)
		}
		warnings := errors.Join(loaded.Warnings()...)
		if (warnings == nil) != (c.warning == "") || !strings.Contains(fmt.Sprint(warnings), c.warning) {
			t.Errorf("%s: the warnings are %v, want %s", name, warnings, c.warning)
		}
	}
}

// An error has the first 100 faults.
func TestManyFaults(t *testing.T) {
	text := "domain: d\ndescriptors:\n" + strings.Repeat("  - value: a\n", 120)
	_, err := envoyrls.ParseConfig("c", []byte(text))
	if lines := strings.Split(err.Error(), "\n"); len(lines) != 101 || lines[100] != "and 20 more" || !strings.HasPrefix(lines[99], "c:102:5: ") {
		t.Errorf("ParseConfig() returned %d lines, want 100 errors up to c:102:5 and a line for 20 more: %v", len(lines), err)
	}
}

// Aliases are allowed, but the expanded file has a largest size.
func TestAliases(t *testing.T) {
	c := config(t, `
domain: d
descriptors:
  - key: a
    rate_limit: &fair {unit: minute, requests_per_unit: 5}
    metadata: &m {x: [1, 2.5, true, null, text, 2001-01-01, {y: z}]}
  - {key: b, rate_limit: *fair, metadata: *m}
`)
	if got, want := ruleTexts(c), "d/a: 5 per 1 minute fixed aligned\nd/b: 5 per 1 minute fixed aligned\n"; got != want {
		t.Errorf("rules = %q, want %q", got, want)
	}
	var bomb strings.Builder
	bomb.WriteString("domain: d\ndescriptors:\n  - key: a\n    descriptors: &a0 [{key: k}]\n")
	for i := range 20 {
		n, last := string(rune('b'+i)), string(rune('a'+i))
		if last == "a" {
			last = "a0"
		}
		bomb.WriteString("  - {key: " + n + ", descriptors: &" + n + " [{key: x, descriptors: *" + last + "}, {key: y, descriptors: *" + last + "}]}\n")
	}
	_, err := envoyrls.ParseConfig("c", []byte(bomb.String()))
	if err == nil || !strings.Contains(err.Error(), "excessive aliasing") {
		t.Errorf("ParseConfig(alias bomb) = %v, want an error about excessive aliasing", err)
	}
}

// The library's own bound is relative to the size of the file, and would accept both files.
func TestAliasesAreBounded(t *testing.T) {
	for aliases, isRefused := range map[int]bool{20: false, 50: true} {
		text := "domain: d\ndescriptors:\n- key: first\n  descriptors: &list\n"
		for i := range 500 {
			text += fmt.Sprintf("  - {key: k, value: v%d}\n", i)
		}
		for i := range aliases {
			text += fmt.Sprintf("- {key: k%d, descriptors: *list}\n", i)
		}
		if _, err := envoyrls.ParseConfig("c", []byte(text)); (err != nil) != isRefused {
			t.Errorf("ParseConfig(%d aliases of 500 descriptors) = %v, want it refused: %t", aliases, err, isRefused)
		}
	}
}

func TestNamesOfRules(t *testing.T) {
	long := strings.Repeat("x", 300)
	c := config(t, `
domain: my/edge
descriptors:
  - key: a=b
    value: 50%/*
    shadow_mode: true
    detailed_metric: true
    rate_limit: {unit: second, requests_per_unit: 5}
    descriptors:
      - key: `+long+`
        value_to_metric: on
        rate_limit: {unit: week, requests_per_unit: 6}
      - {key: `+long+`y, rate_limit: {unit: year, requests_per_unit: 7}}
  - key: free
    rate_limit: {unlimited: true, unit: "", requests_per_unit: 3}
  - {key: none, value: , rate_limit: , descriptors: , metadata: }
`, bucket.WithFailurePolicy(bucket.Allow))
	lines := strings.Split(ruleTexts(c), "\n")
	if want := `"my%2Fedge/a%3Db=50%25%2F*": 5 per 1 second fixed aligned; policy allow; mode shadow`; len(lines) != 4 || lines[0] != want {
		t.Fatalf("rules = %q, want three, beginning with %q", lines, want)
	}
	seen := map[string]bool{}
	for rule := range c.All() {
		if len(rule.Name()) > 256 || seen[rule.Name()] {
			t.Errorf("Name() = %q, want a unique name of at most 256 bytes", rule.Name())
		}
		seen[rule.Name()] = true
	}
}

func TestInvalidOption(t *testing.T) {
	_, err := envoyrls.ParseConfig("c", []byte(simple), bucket.WithFailurePolicy(9))
	if err == nil || !strings.Contains(err.Error(), "c:1:48: bucket: rule \"d/a\": unknown failure policy 9") {
		t.Errorf("ParseConfig() = %v, want an error about failure policy 9 at c:1:48", err)
	}
}

func TestConfigFilesAreBounded(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a.yaml")
	setup.Must(t, os.WriteFile(path, make([]byte, 16<<20+1), 0o600))
	if _, err := envoyrls.LoadConfig(path); err == nil || !strings.Contains(err.Error(), "is over 16 MiB") {
		t.Errorf("LoadConfig(large file) = %v, want an error that it is over 16 MiB", err)
	}
}

func TestLoadConfig(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) {
		t.Helper()
		setup.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	if _, err := envoyrls.LoadConfig(dir + "/*.yaml"); err == nil || !strings.Contains(err.Error(), "no file matches") {
		t.Errorf("LoadConfig(*.yaml) = %v, want an error that no file matches", err)
	}
	if _, err := envoyrls.LoadConfig("["); !errors.Is(err, filepath.ErrBadPattern) {
		t.Errorf("LoadConfig([) = %v, want ErrBadPattern", err)
	}
	const limit = "rate_limit: {unit: day, requests_per_unit: 1}"
	write("b.yaml", "{domain: d, descriptors: [{key: b, "+limit+"}]}")
	write("a.yaml", "{domain: d, descriptors: [{key: a, "+limit+"}]}")
	write("c.yml", "does not match")
	setup.Must(t, os.Mkdir(filepath.Join(dir, "e.yaml"), 0o700))
	c, err := envoyrls.LoadConfig(dir + "/*.yaml")
	setup.Must(t, err)
	if got := ruleTexts(c); got != "d/a: 1 per 1 day fixed aligned\nd/b: 1 per 1 day fixed aligned\n" {
		t.Errorf("LoadConfig() has rules %q, want d/a and d/b, each 1 per day", got)
	}
	write("c.yaml", "{domain: d, descriptors: [{key: a}, {}]}")
	_, err = envoyrls.LoadConfig(dir + "/*.yaml")
	for _, says := range []string{
		`c.yaml:1:27: duplicate key "a" with the value "", first defined at ` + filepath.Join(dir, "a.yaml") + ":1", "c.yaml:1:37: ",
	} {
		if !strings.Contains(err.Error(), says) {
			t.Errorf("LoadConfig() = %v, want an error containing %q", err, says)
		}
	}
}

// FuzzParseConfig parses any content. The result is a configuration that can search for any
// request, or an error of bounded length.
func FuzzParseConfig(f *testing.F) {
	for _, text := range []string{
		"", simple, "domain: d\ndescriptors: &a [{key: a, value: '*', descriptors: *a}]", "domain: d\ndescriptors: [{key: a, value: x*y, share_threshold: on, metadata: {a: [1, .inf, 2020-01-01]}}]",
		"{domain: d, descriptors: [{key: a, value: b, quota_mode: true, rate_limit: {name: n, replaces: [{name: m}], unit: YEAR, requests_per_unit: 0}}]}",
		"domain: d\n---\n", "- a", "domain: !!binary x", "? [a]\n: b", "a: &a [*a]", "{domain: d, <<: {descriptors: []}}",
	} {
		f.Add([]byte(text), "a", "b")
	}
	f.Fuzz(func(t *testing.T, text []byte, key, value string) {
		c, err := envoyrls.ParseConfig("f", text)
		if err != nil {
			if n := len(err.Error()); n > 100*2000 {
				t.Errorf("ParseConfig() returned an error of %d bytes, want at most 200000", n)
			}
			return
		}
		seen := map[string]bool{}
		for rule := range c.All() {
			if seen[rule.Name()] {
				t.Errorf("All() yields two rules named %q, want unique names", rule.Name())
			}
			seen[rule.Name()] = true
		}
		r := request("d", "")
		r.Descriptors[0].Entries = append(request("d", "x=y").Descriptors[0].Entries, r.Descriptors[0].Entries...)
		r.Descriptors[0].Entries[0].Key, r.Descriptors[0].Entries[0].Value = key, value
		if m, known := c.Find("d", r.Descriptors[0].Entries); m.Rule != nil && (!known || !seen[m.Rule.Name()] || m.Unlimited) {
			t.Errorf("Find(%q=%q) = %+v, %v; want no rule, or one of All() in a known domain and not Unlimited", key, value, m, known)
		}
	})
}

// A count that is silently ignored would limit nothing, so the service logs it.
func TestWarningsAreLogged(t *testing.T) {
	config, err := envoyrls.ParseConfig("c", []byte("domain: d\ndescriptors:\n  - {key: a, rate_limit: {unlimited: true, requests_per_unit: 5}}"))
	setup.Must(t, err)
	var log strings.Builder
	if _, err := envoyrls.New(buckettest.New(t), config, envoyrls.Options{Log: slog.New(slog.NewTextHandler(&log, nil))}); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(log.String(), "c:3:") || !strings.Contains(log.String(), "the descriptor is unlimited") {
		t.Errorf("logged %q, want the position and the problem", &log)
	}
}
