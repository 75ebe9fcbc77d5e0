package bucket_test

import (
	"cmp"
	"errors"
	"math/big"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

func per(count int64, period time.Duration) bucket.Limit {
	return bucket.Limit{Count: count, Per: period}
}

func TestParseLimits(t *testing.T) {
	const s, m, h, day, month, year = time.Second, time.Minute, time.Hour, bucket.Day, bucket.Month, 12 * bucket.Month
	for text, want := range map[string][]bucket.Limit{
		"10 per minute":                       {per(10, m)},
		"10/minute":                           {per(10, m)},
		"10 / minute":                         {per(10, m)},
		"100 per 3 hours":                     {per(100, 3*h)},
		"1/2 second":                          {per(1, 2*s)},
		"1/2second":                           {per(1, 2*s)},
		"1persecond":                          {per(1, s)},
		"10 pEr MiNuTeS":                      {per(10, m)},
		"10/week":                             {per(10, 7*day)},
		"2 per 2 months":                      {per(2, 2*month)},
		"1 per 292 years":                     {per(1, 292*year)},
		"0/second":                            {per(0, s)},
		"007/second":                          {per(7, s)},
		"9223372036854775807/second":          {per(1<<63-1, s)},
		"10/1s":                               {per(10, s)},
		"5 per 100ms":                         {per(5, 100*time.Millisecond)},
		"5/1h30m":                             {per(5, 90*m)},
		"  \t10\nper\rminute ":                {per(10, m)},
		"10\u00a0per\u2003minute\u3000\u0085": {per(10, m)},

		"5/second; 60 per minute, 2500/3 hours|1/day": {per(5, s), per(60, m), per(2500, 3*h), per(1, day)},
		strings.Repeat("1/day,", 99) + "1/day":        slices.Repeat([]bucket.Limit{per(1, day)}, 100),
	} {
		got, err := bucket.ParseLimits(text)
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("ParseLimits(%.40q) = %v, %v, want %v", text, got, err, want)
		}
	}
}

func TestParseLimitsReadsHowToCount(t *testing.T) {
	for text, want := range map[string]bucket.Limit{
		"100/hour sliding":            {Algorithm: bucket.SlidingWindow, Count: 100, Per: time.Hour},
		"10/second burst 20":          {Count: 10, Per: time.Second, Burst: 20},
		"10/second BURST 5  Leaky":    {Algorithm: bucket.LeakyBucket, Count: 10, Per: time.Second, Burst: 5},
		"5 per 2 days fixed":          {Algorithm: bucket.FixedWindow, Count: 5, Per: 48 * time.Hour},
		"5/minute\taligned\nsliding":  {Algorithm: bucket.SlidingWindow, Count: 5, Per: time.Minute, Aligned: true},
		"100/hour log":                {Algorithm: bucket.SlidingLog, Count: 100, Per: time.Hour},
		"5/week fixed CALENDAR":       {Algorithm: bucket.FixedWindow, Count: 5, Per: bucket.Week, Calendar: true},
		"5 per 1 year calendar":       {Algorithm: bucket.FixedWindow, Count: 5, Per: 12 * bucket.Month, Calendar: true},
		"5/month in UTC calendar":     {Algorithm: bucket.FixedWindow, Count: 5, Per: bucket.Month, Calendar: true, Zone: "UTC"},
		"5/month calendar from 17":    {Algorithm: bucket.FixedWindow, Count: 5, Per: bucket.Month, Calendar: true, FirstDay: 17},
		"5/day calendar in Etc/GMT+5": {Algorithm: bucket.FixedWindow, Count: 5, Per: bucket.Day, Calendar: true, Zone: "Etc/GMT+5"},
		"2 concurrent":                {Algorithm: bucket.Concurrent, Count: 2},
		"2CONCURRENT":                 {Algorithm: bucket.Concurrent, Count: 2},
	} {
		limits, err := bucket.ParseLimits(text + " ; 1/day")
		if err != nil || len(limits) != 2 || limits[0] != want {
			t.Errorf("ParseLimits(%q and a second limit) = %+v, %v; want 2 limits, the first %+v", text, limits, err, want)
		}
	}
}

// Each error says where the problem is, and what would be right.
func TestParseLimitsErrors(t *testing.T) {
	const (
		count = "expected a count, as in 10/minute"
		slash = "expected /, per or concurrent after the count"
		unit  = "expected second, minute, hour, day, week, month or year"
		words = "the unit may be followed by"
	)
	for _, c := range []struct {
		text    string
		offset  int
		problem string
	}{
		{"", 0, count + ", not the end"}, {"   ", 3, count}, {"minute", 0, count + `, not "minute"`}, {"-1/minute", 0, count},
		{"1/second,", 9, count}, {"1/second;;2/minute", 9, count}, {",1/second", 0, count}, {"login: 5/second", 0, "leave out the rule's name"},
		{"10", 2, slash}, {"10 ", 3, slash}, {"1.5/minute", 1, slash}, {"10 minute", 3, slash}, {"1 000/minute", 2, slash}, {"10\xa0/minute", 2, slash},
		{"10/", 3, unit + ", not the end"}, {"1//second", 2, unit}, {"1 per per second", 6, unit}, {"1/-2 second", 2, unit},
		{"1/2 2 second", 4, unit}, {"1/2.5 second", 3, unit}, {"1/ſecond", 2, unit}, {"1/fortnight", 2, unit + `, not "fortnight"`}, {"5/-1s", 2, unit},
		{"5/0s", 3, unit}, {"5/0.5 hours", 3, unit}, {"5/hour burst 1 burst 100", 15, "a second burst"},
		{"1000 per 0 seconds", 9, "the period is 0"}, {"1/00 day", 2, "the period is 0"},
		{"5/60ns", 2, "the period is shorter than 1ms"}, {"5 per 999µs", 6, "the period is shorter than 1ms"},

		{"10/s", 3, "; write 10/second"}, {"10/m", 3, "; write 10/minute"}, {"10/min", 3, "; write 10/minute"}, {"10/h", 3, "; write 10/hour"},
		{"10/d", 3, "; write 10/day"}, {"10/mo", 3, "; write 10/month"}, {"1/day; 10 per 5 sec", 16, "; write 10 per 5 second"},
		{"10/hr", 3, "; write 10/hour"}, {"10/secs", 3, "; write 10/second"}, {"10/yr", 3, "; write 10/year"}, {"10/ms", 3, "; write 10/1ms"}, {"5 per 100MS", 9, "; write 5 per 100ms"}, {"10/wks", 3, "; write 10/week"},

		{"1/second 2/minute", 9, `write a semicolon before "2/minute"`}, {"5/second penalty 20/hour", 9, `write a semicolon before "penalty"`},
		{"10/minute;", 10, "remove any extra separator"}, {"10/minute, burst 20", 11, "; burst must follow the unit, without a separator"}, {"10/minute; Fixed", 11, "Fixed must follow the unit"},
		{"concurrent 2", 0, "as in 2 concurrent"}, {"5/second; penalty 20/hour", 10, "leave out the penalty"},
		{"1/second/minute", 8, words}, {"1/second:", 8, words}, {"10/second bust 20", 10, words}, {"10/second fixed leaky", 16, words},
		{"5/second concurrent", 9, words}, {"10/second burst", 15, "a number above 0 after burst, not the end"}, {"10/second burst 0", 16, "a number above 0"}, {"2 concurrent burst 3", 13, "unexpected"}, {"2 concurrently", 12, "unexpected"},
		{"10/month calendar from", 22, "a day of the month after from, 1 to 31, not the end"}, {"10/month calendar from may", 23, "a day of the month after from"},
		{"10/3 days calendar", 3, "day, week, month or year of the calendar"}, {"10/day calendar in", 18, "the end is not a known time zone"},
		{"10/day calendar in Europe/Berlln", 19, `"Europe/Berlln" is not a known time zone`}, {"10/day calendar in Local", 19, "not a known"}, {"10/day calendar in ../UTC", 19, "not a known"},

		{"9223372036854775808/second", 0, "above 9223372036854775807"}, {"1/99999999999999999999 second", 2, "above 9223372036854775807"},
		{"1/9223372037 second", 2, "longer than 292 years"}, {"1/day; 1 per  297 years", 14, "longer than 292 years"},
	} {
		limits, err := bucket.ParseLimits(c.text)
		parseErr, ok := errors.AsType[*bucket.ParseError](err)
		if !ok || limits != nil {
			t.Errorf("ParseLimits(%q) = %v, %v; want a ParseError", c.text, limits, err)
			continue
		}
		if parseErr.Text != c.text || parseErr.Offset != c.offset || !strings.Contains(parseErr.Problem, c.problem) {
			t.Errorf("ParseLimits(%q) says %+v, want %q at %d", c.text, parseErr, c.problem, c.offset)
		}
		if text := err.Error(); !strings.HasPrefix(text, "bucket: rate string ") || len(text) > 400 {
			t.Errorf("ParseLimits(%q) error = %v, want the usual prefix and at most 400 bytes", c.text, err)
		}
	}
}

func TestParseErrorsAreShort(t *testing.T) {
	for text, want := range map[string]string{
		strings.Repeat("long ", 1000): `bucket: rate string "` + strings.Repeat("long ", 20) + `…": at offset 0: expected a count, as in 10/minute, not "long"`,
		strings.Repeat("é", 200):      `bucket: rate string "` + strings.Repeat("é", 50) + `…": at offset 0: expected a count, as in 10/minute, not "` + strings.Repeat("é", 32) + `…"`,
	} {
		if _, err := bucket.ParseLimits(text); err == nil || err.Error() != want {
			t.Errorf("ParseLimits(%.40q) error:\n got %v\nwant %v", text, err, want)
		}
	}
}

// The grammar of the Python package limits, which Flask-Limiter uses (limits/util.py). \s is
// written out, because Python's \s contains Unicode's spaces.
const (
	space  = `[\t-\r \x{85}\x{a0}\x{1680}\x{2000}-\x{200a}\x{2028}\x{2029}\x{202f}\x{205f}\x{3000}]*`
	single = space + `([0-9]+)` + space + `(?:/|` + space + `per` + space + `)` + space + `([0-9]+)?` + space + `([a-z]+)` + space
)

var (
	pythonLimits  = regexp.MustCompile(`(?i)\A` + single + `(?:[,;|]` + single + `)*\z`)
	pythonLimit   = regexp.MustCompile(`(?i)\A` + single)
	separators    = regexp.MustCompile(`[,;|]`)
	moreThanFlask = regexp.MustCompile(`(?i)token|leaky|fixed|sliding|log|aligned|burst|calendar|from|in|concurrent|week|[0-9.][nuµμm]?[smh]`)
)

// parseAsPython parses a text as the package limits does, except that it refuses a period of 0.
func parseAsPython(s string) (limits []bucket.Limit, ok bool) {
	if !pythonLimits.MatchString(s) {
		return nil, false
	}
	for _, text := range separators.Split(s, -1) {
		m := pythonLimit.FindStringSubmatch(text)
		unit := map[string]time.Duration{
			"second": time.Second, "minute": time.Minute, "hour": time.Hour, "day": 24 * time.Hour, "month": 30 * 24 * time.Hour, "year": 12 * 30 * 24 * time.Hour,
		}[strings.TrimSuffix(strings.ToLower(m[3]), "s")]
		count, _ := new(big.Int).SetString(m[1], 10)
		period, _ := new(big.Int).SetString(cmp.Or(m[2], "1"), 10)
		period.Mul(period, big.NewInt(int64(unit)))
		if period.Sign() == 0 || !count.IsInt64() || !period.IsInt64() {
			return nil, false
		}
		limits = append(limits, per(count.Int64(), time.Duration(period.Int64())))
	}
	return limits, true
}

// FuzzParseLimits compares the parser with Python's grammar. Each valid text can be written
// again, and then means the same.
func FuzzParseLimits(f *testing.F) {
	for _, s := range []string{
		"10/minute", "5/second; 60 per minute, 2500/3 hours", "1persecond", "1/0 second", "10\u00a0PER\u2003Minutes\u3000|0/day", "1/9223372037 second",
		"9223372036854775808/second", "1//second", "1/second,", "1/ſecond", "1/\u212aelvin", "1 \xa0per second", "1/seconds:", "1 per 2", "1/ss", "5/1.5ms",
		"10/second leaky burst 5", "1/week", "9/month calendar from 30 in Asia/Tokyo", "1/weeks calendar in Europe/Berlin; 5/day log", "1/second fixed aligned,2/day in UTC", "2 concurrent", `"1/day;`,
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		got, err := bucket.ParseLimits(s)
		want, ok := parseAsPython(s)
		if ok && !slices.Equal(got, want) || !ok && err == nil && !moreThanFlask.MatchString(s) {
			t.Fatalf("ParseLimits(%q) = %v, %v; want %v, as in Flask-Limiter", s, got, err, want)
		}
		if err != nil {
			if parseErr, ok := errors.AsType[*bucket.ParseError](err); !ok || parseErr.Text != s || parseErr.Offset < 0 || parseErr.Offset > len(s) {
				t.Fatalf("ParseLimits(%q) error = %+v, want a ParseError with this text and an offset within it", s, parseErr)
			}
			return
		}
		for _, l := range got {
			again, err := bucket.ParseLimits(l.String())
			if err != nil || len(again) != 1 || again[0].String() != l.String() || again[0].Capacity() != l.Capacity() {
				t.Fatalf("input %q: ParseLimits(%q) = %v, %v; want the same limit again", s, l, again, err)
			}
		}
	})
}
