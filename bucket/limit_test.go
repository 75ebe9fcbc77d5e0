package bucket_test

import (
	"encoding/json"
	"flag"
	"io"
	"math"
	"regexp"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/opaque"
)

// drawAnyLimit draws a limit whose fields may contradict each other.
func drawAnyLimit(t *rapid.T) bucket.Limit {
	number := rapid.OneOf(rapid.Int64Range(-1, 3), rapid.SampledFrom([]int64{1000, 1025, 1 << 32, 1 << 62, math.MaxInt64}))
	period := rapid.SampledFrom([]time.Duration{-1, 0, 1, time.Millisecond, 90 * time.Second, time.Hour, bucket.Day, bucket.Week, bucket.Month, 1 << 61, 1 << 62})
	return bucket.Limit{
		Algorithm: bucket.Algorithm(rapid.Uint8Range(0, 6).Draw(t, "algorithm")),
		Count:     number.Draw(t, "count"),
		Per:       period.Draw(t, "per"),
		Burst:     rapid.OneOf(rapid.Just(int64(0)), number).Draw(t, "burst"),
		Aligned:   rapid.IntRange(0, 3).Draw(t, "aligned") == 0,
		Calendar:  rapid.IntRange(0, 3).Draw(t, "calendar") == 0,
		FirstDay:  rapid.SampledFrom([]int{0, 0, 0, 1, 17, 31, 32, 256, -1}).Draw(t, "first day"),
		Zone:      rapid.SampledFrom([]string{"", "", "", "UTC", "Europe/Berlin", "Etc/GMT-14", "Local", "Nowhere"}).Draw(t, "zone"),
	}
}

// A limit is valid and has a text that means the same, or the error explains it.
func TestLimitsAreValidOrExplained(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		limit := drawAnyLimit(t)
		if limit.Count == 0 {
			limit.Calendar, limit.FirstDay, limit.Zone = false, 0, "" // such a limit ignores its calendar
		}
		rule, err := bucket.NewRule("r", []bucket.Limit{limit})
		text, textErr := json.Marshal(limit)
		if err != nil {
			if !strings.HasPrefix(err.Error(), `bucket: rule "r": limit 1: `) || strings.Contains(err.Error(), "limit: ") || textErr == nil {
				t.Fatalf("NewRule(%+v) error = %v, Marshal = %s, %v; want a user-facing error about limit 1, and Marshal to fail", limit, err, text, textErr)
			}
			return
		}
		var again bucket.Limit
		if err := json.Unmarshal(text, &again); err != nil {
			t.Fatalf("%+v: Unmarshal(%s) = %v, want nil", limit, text, err)
		}
		same, err := bucket.NewRule("r", []bucket.Limit{again})
		if err != nil || same.String() != rule.String() || again.Capacity() != limit.Capacity() {
			t.Fatalf("JSON round trip of %+v through %s = %+v, %v; want an equivalent limit", limit, text, again, err)
		}
		if compiled := opaque.Rule(rule).Compiled; compiled != nil && compiled.Encoded != opaque.Rule(same).Compiled.Encoded {
			t.Fatalf("%+v and %+v decide differently", limit, again)
		}
	})
}

// Whoever has typed a rule may not know Go. So an error about a text has none of Go's names, and a
// limit that it suggests is valid.
func TestErrorsAboutTextsSayWhatToType(t *testing.T) {
	goName, suggestion := regexp.MustCompile(`field |\b[A-Z][a-z]+`), regexp.MustCompile(`limit 1: .+; write (\d.*)`)
	for _, count := range []string{"0", "5", "2000", "5000000000"} {
		for _, period := range []string{"/minute", "/7h", "/day", "/month", "/200 years", " concurrent"} {
			for _, algorithm := range []string{"", " token", " leaky", " fixed", " sliding", " log"} {
				for _, rest := range []string{
					"", " burst 3", " burst 9", " aligned", " calendar", " calendar aligned", " from 17", " calendar from 32", " in UTC",
					" aligned burst 9 from 40 in UTC", "; penalty 0/hour", "; slack 1", "; daily: 1/day", "; ü = 1/day",
				} {
					text := count + period + algorithm + rest
					_, err := bucket.ParseRule("r", text)
					if err == nil {
						continue
					}
					if goName.MatchString(err.Error()) {
						t.Errorf("ParseRule(%q) = %v, want none of Go's names", text, err)
					}
					if match := suggestion.FindStringSubmatch(err.Error()); match != nil {
						if _, again := bucket.ParseRule("r", match[1]); again != nil {
							t.Errorf("ParseRule(%q) = %v, but that gives %v", text, err, again)
						}
					}
				}
			}
		}
	}
}

func TestLimitText(t *testing.T) {
	for _, c := range []struct {
		limit bucket.Limit
		want  string
	}{
		{per(10, time.Minute), "10 per 1 minute"},
		{per(60, 60*time.Second), "60 per 1 minute"},
		{per(60, 90*time.Second), "60 per 90 second"},
		{per(250, bucket.Week), "250 per 7 day"},
		{per(1, 12*bucket.Month), "1 per 1 year"},
		{per(1<<63-1, 60*bucket.Day), "9223372036854775807 per 2 month"},
		{per(1, 1500*time.Microsecond), "1 per 1.5ms"},
		{per(1, 1500), "1 per 1.5us"},
		{per(1, 0), "1 per 0s"},
		{bucket.Limit{Count: 10, Per: time.Minute, Burst: 10}, "10 per 1 minute"},
		{bucket.Limit{Count: 10, Per: time.Minute, Burst: 3}, "10 per 1 minute burst 3"},
		{bucket.Limit{Algorithm: bucket.FixedWindow, Count: 10, Per: bucket.Month, Calendar: true, FirstDay: 17, Zone: "Asia/Tokyo"}, "10 per 1 month calendar from 17 in Asia/Tokyo"},
		{bucket.Limit{Algorithm: bucket.FixedWindow, Count: 10, Per: bucket.Week, Calendar: true, Zone: "Asia/Tokyo"}, "10 per 1 week calendar in Asia/Tokyo"},
		{bucket.Limit{Algorithm: bucket.SlidingWindow, Count: 10, Per: time.Hour, Aligned: true}, "10 per 1 hour sliding aligned"},
		{bucket.Limit{Algorithm: bucket.Concurrent, Count: 2}, "2 concurrent"},
		{bucket.Limit{Name: "login", Count: 10, Per: time.Minute}, "login"},
	} {
		if got := c.limit.String(); got != c.want {
			t.Errorf("%#v.String() = %q, want %q", c.limit, got, c.want)
		}
	}
}

func TestTextThatIsNoSingleLimit(t *testing.T) {
	for _, text := range []string{"", "1/second; 2/minute", "nonsense"} {
		l := per(7, time.Hour)
		if err := l.UnmarshalText([]byte(text)); err == nil || l != per(7, time.Hour) {
			t.Errorf("UnmarshalText(%q) gives %+v, %v; want an error and an unchanged limit", text, l, err)
		}
	}
}

func TestFlags(t *testing.T) {
	var limit bucket.Limit
	var rule bucket.Rule
	var mode bucket.Mode
	var policy bucket.FailurePolicy
	flags := flag.NewFlagSet("", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	flags.Var(&limit, "limit", "")
	flags.Var(&rule, "rule", "")
	flags.Var(&mode, "mode", "")
	flags.Var(&policy, "policy", "")
	flags.PrintDefaults() // calls String of the zero values
	err := flags.Parse([]string{"-limit", "5/hour sliding", "-rule", "login: 5/second; mode off", "-mode", "shadow", "-policy", "Local  share"})
	if err != nil || limit.String() != "5 per 1 hour sliding" || rule.Name() != "login" || rule.Mode() != bucket.Off || mode != bucket.Shadow || policy != bucket.LocalShare {
		t.Errorf("Parse() gives limit %v, rule %v, mode %v, policy %v, error %v; want the values of the flags", limit, &rule, mode, policy, err)
	}
	for _, args := range [][]string{{"-limit", "soon"}, {"-rule", "login: soon"}, {"-mode", "on"}, {"-policy", "maybe"}} {
		if err := flags.Parse(args); err == nil {
			t.Errorf("Parse(%q) succeeded, want an error", args)
		}
	}
}

func TestCapacity(t *testing.T) {
	for text, want := range map[string]int64{
		"10/hour": 10, "10/hour burst 3": 3, "10/hour burst 30": 30, "0/hour burst 5": 0,
		"10/hour; 5/second; 7/minute": 5, "5/hour; 0/day": 0, "5/hour; penalty 1/day": 5, "2 concurrent": 2,
		"100/hour; 10/second; low priority 75%": 3, "100/hour; slack 50; low priority 75%": 25,
	} {
		if got := bucket.MustRule("r", text).Capacity(); got != want {
			t.Errorf("MustRule(%q).Capacity() = %d, want %d", text, got, want)
		}
	}
}
