package bucket

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/shorten"
)

// newAlgorithmNote is appended to errors that advise another algorithm. The buckets of a limit without
// a name are identified by its algorithm and period, so following the advice resets the usage of all
// keys.
const newAlgorithmNote = " (an unnamed limit starts at zero when its algorithm changes)"

// problems explains what is wrong with the limit, with a remedy. Package limit decides whether a
// limit is valid, but its errors are for programmers.
func (l Limit) problems() []string {
	if l.isValid() {
		return nil
	}
	if problems := l.fieldProblems(); problems != nil {
		return problems
	}
	similar, reasons := l.nearestValid()
	if !similar.isValid() {
		reasons = append(reasons, fmt.Sprintf("%s with a capacity of %d needs more than 146 years to become full", l.appendRate(nil), l.Capacity()))
		return []string{strings.Join(reasons, "; ") + "; write a shorter period or a smaller burst"}
	}
	why := strings.Join(reasons, "; ")
	if similar.Algorithm != l.Algorithm && l.Name == "" {
		why += newAlgorithmNote
	}
	return []string{why + "; write " + strings.Replace(similar.text(), " per 1 ", "/", 1)}
}

func (l Limit) isValid() bool {
	_, err := limit.New(l.spec())
	return err == nil && !l.isWindowWithBurst() && !l.hasShortPeriod()
}

// fieldProblems explains the mistakes that only a Limit written in Go can have, because the parser
// rejects them in a text. So its messages name the fields of the struct.
func (l Limit) fieldProblems() (problems []string) {
	check := func(ok bool, format string, args ...any) {
		if !ok {
			problems = append(problems, fmt.Sprintf(format, args...))
		}
	}
	check(l.Algorithm <= Concurrent, "field Algorithm is %d; choose TokenBucket, LeakyBucket, FixedWindow, SlidingWindow, SlidingLog or Concurrent", uint8(l.Algorithm))
	check(l.Count >= 0, "field Count is %d; it must be at least 0 (0 denies every request)", l.Count)
	if l.Algorithm == Concurrent {
		check(l == Limit{Name: l.Name, Algorithm: Concurrent, Count: l.Count}, "a Concurrent limit has no period; leave the fields Per, Burst, Aligned, Calendar, FirstDay and Zone unset")
		return problems
	}
	check(!l.hasShortPeriod(), "field Per is %v; it must be at least %v, and needs a unit, as in 60 * time.Second", l.Per, minPeriod)
	check(l.Burst >= 0, "field Burst is %d; it must be at least 1, or 0 for Count", l.Burst)
	check(l.FirstDay >= 0, "field FirstDay is %d; it must be a day of the month, 1 to 31", l.FirstDay)
	check(isZone(l.Zone), "field Zone %q is not a known time zone; use an IANA name such as Europe/Berlin, and install tzdata or import time/tzdata", shorten.To(l.Zone, 64))
	return problems
}

// nearestValid returns the valid limit that was probably meant, and the reason for each difference from
// l. The reasons use the keywords of the rule syntax. The result is still invalid if its bucket needs
// more than 146 years to become full.
func (l Limit) nearestValid() (_ Limit, reasons []string) {
	has := func(isMistake bool, reason string) bool {
		if isMistake {
			reasons = append(reasons, reason)
		}
		return isMistake
	}
	isCalendarUnit := slices.Contains([]time.Duration{Day, Week, Month, year}, l.Per)
	if has(l.Calendar && !isCalendarUnit, "the calendar has only day, week, month and year") {
		l.Calendar = false
	}
	if has(l.Zone != "" && !isCalendarUnit, "only a day, week, month or year of the calendar has a time zone") {
		l.Zone = ""
	}
	if has(l.FirstDay != 0 && l.Per != Month, "only a month of the calendar has a first day") {
		l.FirstDay = 0
	}
	if has(l.FirstDay > 31, "a month has at most 31 days") {
		l.FirstDay = 31
	}
	if has(!l.Calendar && (l.FirstDay != 0 || l.Zone != ""), "a first day or a time zone needs the calendar") {
		l.Calendar, l.Algorithm = true, FixedWindow
	}
	if has(l.Calendar && l.Algorithm != FixedWindow, "only a fixed window follows the calendar") {
		l.Algorithm = FixedWindow
	}
	if has(l.Calendar && l.Aligned, "the calendar aligns its windows itself") {
		l.Aligned = false
	}
	if has(l.Algorithm == SlidingLog && l.Count > 1024, "a log remembers at most 1024 tokens") {
		l.Algorithm = SlidingWindow
	}
	if has(l.Algorithm == SlidingWindow && l.Count > math.MaxUint32, "a sliding window counts only up to 4294967295") {
		l.Algorithm = FixedWindow
	}
	if has(l.Aligned && l.Algorithm != FixedWindow && l.Algorithm != SlidingWindow, "only a fixed or a sliding window can be aligned") {
		l.Algorithm = FixedWindow
	}
	if l.Algorithm.isBucket() {
		return l, reasons
	}
	if has(l.Capacity() != l.Count, "a window or a log has no separate burst") {
		l.Burst = 0
	}
	if has(!l.isValid(), "the longest window lasts 73 years") {
		l.Per = 73 * year
	}
	return l, reasons
}

// isWindowWithBurst reports whether l is a window whose capacity exceeds its Count. Users must not
// create such a limit. Package limit accepts it, because a bucket keeps its former capacity after its
// limit was lowered.
func (l Limit) isWindowWithBurst() bool { return !l.Algorithm.isBucket() && l.Capacity() > l.Count }

// minPeriod is the shortest period of a limit. A shorter one is most likely a number without a unit,
// such as Per: 60, which would limit nothing.
const minPeriod = time.Millisecond

func (l Limit) hasShortPeriod() bool { return l.Algorithm != Concurrent && l.Per < minPeriod }

// isZone reports whether this machine knows the time zone.
func isZone(name string) bool {
	_, err := limit.New(Limit{Algorithm: FixedWindow, Count: 1, Per: Day, Calendar: true, Zone: name}.spec())
	return err == nil
}

// isPrintable reports whether s is printable ASCII, and thus safe in an HTTP header.
func isPrintable(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r > '~' })
}
