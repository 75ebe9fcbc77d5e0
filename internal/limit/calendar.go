package limit

import (
	"fmt"
	"path"
	"sync"
	"time"
)

// The values of Spec.Per with a Calendar. They stand for units of the calendar, and are the
// real length only of some days and weeks.
const (
	day   = 24 * time.Hour
	week  = 7 * day
	month = 30 * day
	year  = 360 * day
)

// maxZone is the largest length of a time zone's name, in bytes. The longest name has 32.
const maxZone = 64

// calendar has the windows of a fixedWindow with Calendar: days, weeks, months or years.
//
// A window begins at the first moment at which the zone's clocks show the first date of the
// window, or a later date. So the windows follow each other without a gap if a day has 23 or
// 25 hours, if midnight is missing, and if a whole date is missing.
type calendar struct {
	unit     time.Duration // day, week, month or year
	firstDay int           // of a month's window
	zone     *time.Location
}

func newCalendar(s Spec) (calendar, error) {
	unit := time.Duration(s.Per)
	if unit != day && unit != week && unit != month && unit != year {
		return calendar{}, fmt.Errorf("limit: the calendar has no unit of %v", unit)
	}
	if s.FirstDay > 31 || s.FirstDay > 0 && unit != month {
		return calendar{}, fmt.Errorf("limit: no window of %v begins on day %d", unit, s.FirstDay)
	}
	if len(s.Zone) > maxZone || s.Zone == "UTC" || s.Zone == "Local" { // UTC has the name ""
		return calendar{}, fmt.Errorf("limit: invalid time zone name: %q", s.Zone)
	}
	zone, err := loadZone(s.Zone)
	if err != nil {
		return calendar{}, fmt.Errorf("limit: %w", err)
	}
	return calendar{unit, int(max(1, s.FirstDay)), zone}, nil
}

// zones has the results of time.LoadLocation, which reads a file and allocates some kilobytes each
// time. A service may have a rule for each tenant. The entries never change, and there are about
// 600 zones.
var zones sync.Map // from the name to the *time.Location

func loadZone(name string) (*time.Location, error) {
	if zone, ok := zones.Load(name); ok {
		return zone.(*time.Location), nil
	}
	zone, err := time.LoadLocation(name)
	if err == nil && (name == "" || name == path.Clean(name)) { // a file has any number of unclean names
		zones.Store(name, zone)
	}
	return zone, err
}

func (c calendar) left(t Time) int64 {
	now := time.Unix(0, t.Wall)
	end := c.begin(now, 1)
	for n := 2; !end.After(now); n++ { // after midnight the clocks went back to the day before
		end = c.begin(now, n)
	}
	return int64(end.Sub(now))
}

// length takes the window that contains the time half a unit after wall. So the clocks of two
// replicas may differ.
func (c calendar) length(wall, n int64) int64 {
	middle := time.Unix(0, wall+int64(c.unit)/2)
	return int64(c.begin(middle, int(n)).Sub(c.begin(middle, 0)))
}

// begin returns the beginning of a window: the n-th window after the window whose date the
// clocks show at the time t.
func (c calendar) begin(t time.Time, n int) time.Time {
	t = t.In(c.zone)
	y, m, d := t.Date()
	switch c.unit {
	case week:
		sinceMonday := (int(t.Weekday()) + 6) % 7
		d += 7*n - sinceMonday
	case month:
		if d < c.beginOfMonth(y, m) {
			n--
		}
		m += time.Month(n)
		d = c.beginOfMonth(y, m)
	case year:
		y, m, d = y+n, time.January, 1
	default:
		d += n
	}
	return c.first(time.Date(y, m, d, 0, 0, 0, 0, time.UTC))
}

// beginOfMonth returns the day on which a window begins in a month: firstDay, or the last day of a
// shorter month.
func (c calendar) beginOfMonth(y int, m time.Month) int {
	return min(c.firstDay, time.Date(y, m+1, 0, 0, 0, 0, 0, time.UTC).Day())
}

// first returns the first time at which the zone's clocks show the date and time of shown, or
// later ones. The search begins two days earlier, and goes from one change of the clocks to the
// next.
func (c calendar) first(shown time.Time) time.Time {
	t := shown.AddDate(0, 0, -2).In(c.zone)
	for {
		_, offset := t.Zone()
		first := shown.Add(-time.Duration(offset) * time.Second)
		if first.Before(t) {
			first = t
		}
		_, change := t.ZoneBounds()
		if !change.IsZero() && !change.After(t) {
			change = t.Add(time.Hour) // Go 1.26 returns wrong bounds at the end of leap years after 2037
		}
		if change.IsZero() || first.Before(change) {
			return first
		}
		t = change
	}
}
