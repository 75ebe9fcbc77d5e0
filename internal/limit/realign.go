package limit

import "time"

const (
	// maxClockSkew is how far the clocks of two healthy replicas may differ.
	maxClockSkew = int64(time.Second)
	// maxStepBack is how far the clock may step back across a window boundary without reopening the
	// previous window.
	maxStepBack = int64(time.Minute)
)

// Realign returns the state after the wall clock jumped by step nanoseconds. t holds the new wall
// time. Only aligned and calendar fixed windows change: their end follows the new clock.
func (p *Part) Realign(s State, step int64, t Time) State {
	f, ok := p.Algorithm.(*fixedWindow)
	if !ok || !f.FollowsWallClock() {
		return s
	}
	used, end := f.current(s, t)
	offset := end - (t.Now + f.timeLeft(t))
	if max(offset, -offset) < min(maxClockSkew, max(step, -step)/2) {
		// The window already ends where the new clock says. The bucket came from a replica whose clock
		// was right, or whose clock was corrected before ours.
		return s
	}
	// Let the window end no later than the current one on the new clock. If the clock was a year ahead,
	// the key would otherwise be locked out for a year. But the clock may have stepped back just across
	// a boundary, say from 00:00:05 to 23:59:55. The key's window, which began at midnight, must then
	// last through the next day. If it ended in 5 s, the key would get that day's tokens twice.
	grace := min(maxStepBack, f.Per/2)
	soon := Time{Now: t.Now + grace, Wall: t.Wall + grace}
	return f.state(used, min(end-step, soon.Now+f.timeLeft(soon)), t)
}
