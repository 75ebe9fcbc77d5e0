package limit

import (
	"fmt"
	"testing"
	"time"

	"pgregory.net/rapid"
)

func TestCalendarWindows(t *testing.T) {
	for _, c := range []struct {
		per            time.Duration
		zone, now, end string // RFC 3339; end is the first moment after the window of now
	}{
		{day, "", "2026-03-29T12:00:00Z", "2026-03-30T00:00:00Z"},
		{day, "", "2026-03-29T00:00:00Z", "2026-03-30T00:00:00Z"},
		{day, "", "2026-03-29T23:59:59.999999999Z", "2026-03-30T00:00:00Z"},
		{day, "", "1969-12-31T23:59:59.5Z", "1970-01-01T00:00:00Z"},
		{day, "Europe/Berlin", "2026-03-29T12:00:00Z", "2026-03-29T22:00:00Z"}, // a day of 23 hours
		{day, "Europe/Berlin", "2026-03-28T23:00:00Z", "2026-03-29T22:00:00Z"},
		{day, "Europe/Berlin", "2026-10-24T22:00:00Z", "2026-10-25T23:00:00Z"}, // 25 hours
		{day, "America/New_York", "1970-01-01T00:00:00Z", "1970-01-01T05:00:00Z"},
		{day, "Pacific/Apia", "2011-12-30T09:59:59Z", "2011-12-30T10:00:00Z"},      // the 31st follows the 29th
		{day, "Pacific/Apia", "2011-12-30T10:00:00Z", "2011-12-31T10:00:00Z"},      //
		{day, "America/Sao_Paulo", "2018-11-03T12:00:00Z", "2018-11-04T03:00:00Z"}, // no midnight
		{day, "America/Sao_Paulo", "2018-11-04T03:00:00Z", "2018-11-05T02:00:00Z"},
		{day, "America/Sao_Paulo", "2018-02-17T12:00:00Z", "2018-02-18T03:00:00Z"}, // 23:00 twice
		{day, "America/Havana", "2018-11-04T03:00:00Z", "2018-11-04T04:00:00Z"},    // midnight twice
		{day, "America/Havana", "2018-11-04T04:30:00Z", "2018-11-05T05:00:00Z"},
		{day, "America/St_Johns", "2006-10-29T02:29:00Z", "2006-10-29T02:30:00Z"}, // the clocks go back at 00:01
		{day, "America/St_Johns", "2006-10-29T02:32:00Z", "2006-10-30T03:30:00Z"}, // and show the day that is over
		{day, "Europe/Berlin", "2040-12-31T12:00:00Z", "2040-12-31T23:00:00Z"},    // see calendar.firstTimeShowing
		{day, "Europe/Berlin", "2040-12-31T23:30:00Z", "2041-01-01T23:00:00Z"},
		{week, "", "2026-11-26T20:00:00Z", "2026-11-30T00:00:00Z"},
		{week, "", "2026-11-30T00:00:00Z", "2026-12-07T00:00:00Z"},
		{week, "Asia/Tokyo", "2026-11-29T15:00:00Z", "2026-12-06T15:00:00Z"},
		{month, "", "2026-02-28T23:00:00Z", "2026-03-01T00:00:00Z"},
		{month, "", "2028-02-28T23:00:00Z", "2028-03-01T00:00:00Z"},
		{month, "", "2026-12-31T23:00:00Z", "2027-01-01T00:00:00Z"},
		{month, "Europe/Berlin", "2026-02-28T23:00:00Z", "2026-03-31T22:00:00Z"},
		{year, "", "2026-02-28T23:00:00Z", "2027-01-01T00:00:00Z"},
		{year, "Europe/Berlin", "2026-12-31T23:00:00Z", "2027-12-31T23:00:00Z"},
		{year, "", "2262-04-11T00:00:00Z", "2263-01-01T00:00:00Z"}, // the end is no int64 of nanoseconds
	} {
		t.Run(fmt.Sprint(c.per, c.zone, c.now), func(t *testing.T) {
			p := newPart(t, Spec{Kind: FixedWindow, Calendar: true, Count: 5, Per: int64(c.per), Zone: c.zone})
			now, end := parseTime(t, c.now), parseTime(t, c.end)
			s := p.Charge(State{}, 5, Time{1000, now.UnixNano()})
			if _, wait := p.Take(s, 1, Time{1000, now.UnixNano()}); wait != int64(end.Sub(now)) {
				t.Errorf("the window ends at %v, want %v", now.Add(time.Duration(wait)), end)
			}
		})
	}
}

// A billing period begins on the same day of each month, or on the last day of a shorter month.
func TestBillingPeriods(t *testing.T) {
	for _, c := range []struct {
		firstDay       uint8
		zone, now, end string
	}{
		{17, "", "2026-01-17T00:00:00Z", "2026-02-17T00:00:00Z"},
		{17, "", "2026-01-16T23:59:59Z", "2026-01-17T00:00:00Z"},
		{17, "", "2026-12-24T18:00:00Z", "2027-01-17T00:00:00Z"},
		{17, "Europe/Berlin", "2026-03-16T23:00:00Z", "2026-04-16T22:00:00Z"},
		{31, "", "2026-01-31T00:00:00Z", "2026-02-28T00:00:00Z"},
		{31, "", "2026-02-28T00:00:00Z", "2026-03-31T00:00:00Z"},
		{30, "", "2028-02-28T23:00:00Z", "2028-02-29T00:00:00Z"},
		{1, "", "2026-02-28T23:00:00Z", "2026-03-01T00:00:00Z"},
	} {
		p := newPart(t, Spec{Kind: FixedWindow, Calendar: true, Count: 5, Per: int64(month), FirstDay: c.firstDay, Zone: c.zone})
		now, end := parseTime(t, c.now), parseTime(t, c.end)
		s := p.Charge(State{}, 5, Time{1000, now.UnixNano()})
		if _, wait := p.Take(s, 1, Time{1000, now.UnixNano()}); wait != int64(end.Sub(now)) {
			t.Errorf("from %d: the window of %v ends at %v, want %v", c.firstDay, now, now.Add(time.Duration(wait)), end)
		}
	}
}

func parseTime(t *testing.T, s string) time.Time {
	t.Helper()
	v, err := time.Parse(time.RFC3339Nano, s)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// The excess of a month counts in the next months, however long they are.
func TestCalendarDebt(t *testing.T) {
	p := newPart(t, Spec{Kind: FixedWindow, Calendar: true, Count: 10, Per: int64(month), Zone: "Europe/Berlin"})
	begin := parseTime(t, "2026-01-20T12:00:00Z")
	when := func(s string) Time {
		wall := parseTime(t, s).UnixNano()
		return Time{wall - begin.UnixNano(), wall}
	}
	s := p.Charge(State{}, 33, when("2026-01-20T12:00:00Z"))
	for _, c := range []struct {
		now  string
		used int64
		next string // a token is back
	}{
		{"2026-01-20T12:00:00Z", 33, "2026-03-31T22:00:00Z"},
		{"2026-01-31T22:59:59Z", 33, "2026-03-31T22:00:00Z"},
		{"2026-01-31T23:00:00Z", 23, "2026-03-31T22:00:00Z"},
		{"2026-02-28T23:00:00Z", 13, "2026-03-31T22:00:00Z"},
		{"2026-03-31T22:00:00Z", 3, "2026-03-31T22:00:00Z"},
		{"2026-04-30T22:00:00Z", 0, "2026-04-30T22:00:00Z"},
	} {
		now := when(c.now)
		if used := p.Used(s, now); used != c.used {
			t.Errorf("%s: %d tokens used, want %d", c.now, used, c.used)
		}
		for _, clock := range []time.Duration{0, -time.Hour, time.Hour} { // the clocks of replicas differ
			now := Time{now.Now, now.Wall + int64(clock)}
			if _, wait := p.Take(s, 1, now); wait != when(c.next).Now-now.Now && c.used > 0 {
				t.Errorf("%s, with the clock at %v: wait %v", c.now, clock, time.Duration(wait))
			}
		}
	}
}

// dateNumber returns the number of the window whose date the clocks show at t.
func dateNumber(t time.Time, per time.Duration, firstDay uint8) int64 {
	days := time.Date(t.Year(), t.Month(), t.Day(), 0, 0, 0, 0, time.UTC).Unix() / 86400
	switch per {
	case day:
		return days
	case week:
		return (days + 3) / 7 // 1970 began on a Thursday
	case month:
		n := int64(t.Year()*12) + int64(t.Month())
		if isLastDay := t.AddDate(0, 0, 1).Day() == 1; t.Day() < int(firstDay) && !isLastDay {
			n--
		}
		return n
	}
	return int64(t.Year())
}

// A window ends at the first minute at which the clocks show a later window.
func TestCalendarAgainstTheClock(t *testing.T) {
	zones := []string{"", "Europe/Berlin", "America/New_York", "America/St_Johns", "America/Sao_Paulo", "America/Havana", "Asia/Tehran",
		"Asia/Kathmandu", "Australia/Lord_Howe", "Antarctica/Troll", "Pacific/Apia", "Pacific/Kiritimati", "Africa/Cairo", "Asia/Amman"}
	rapid.Check(t, func(t *rapid.T) {
		per := rapid.SampledFrom([]time.Duration{day, day, week, month}).Draw(t, "per")
		firstDay := uint8(0)
		if per == month {
			firstDay = rapid.Uint8Range(0, 31).Draw(t, "first day")
		}
		c, err := newCalendar(Spec{Per: int64(per), FirstDay: firstDay, Zone: rapid.SampledFrom(zones).Draw(t, "zone")})
		if err != nil {
			t.Fatal(err)
		}
		now := time.Unix(rapid.Int64Range(0, 80*365*86400).Draw(t, "second"), rapid.Int64Range(0, 1e9-1).Draw(t, "nano")).In(c.zone)
		end := now.Add(time.Duration(c.timeLeft(Time{Wall: now.UnixNano()})))
		latest := dateNumber(now.Add(-24*time.Hour), per, firstDay) // clocks that were put back over midnight show the past
		for m := now.Add(-24 * time.Hour); m.Before(end); m = m.Add(time.Minute) {
			latest = max(latest, dateNumber(m, per, firstDay))
		}
		if !end.After(now) || dateNumber(end, per, firstDay) != latest+1 && c.zone.String() != "Pacific/Apia" {
			t.Fatalf("the window of %v ends at %v", now, end)
		}
	})
}

func TestCalendarNeverAllocates(t *testing.T) {
	p := newPart(t, Spec{Kind: FixedWindow, Calendar: true, Count: 5, Per: int64(month), Zone: "Europe/Berlin"})
	now := int64(0)
	if n := testing.AllocsPerRun(100, func() {
		p.Charge(State{}, 12, at(now))
		now += int64(day)
	}); n != 0 {
		t.Errorf("Charge() allocates %v times, want 0", n)
	}
}
