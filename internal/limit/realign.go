package limit

import "time"

const (
	// clockError is how far the clocks of two healthy replicas may differ.
	clockError = int64(time.Second)
	// maxRepeat is the longest step back across the end of a window that doesn't begin the window
	// again.
	maxRepeat = int64(time.Minute)
)

// Realign returns the state after the wall clock has stepped by so many nanoseconds. t has the new
// wall clock. Only a fixed window that follows the clock changes: it ends when the new clock says.
func (p *Part) Realign(s State, step int64, t Time) State {
	f, ok := p.Algorithm.(*fixedWindow)
	if !ok || !f.FollowsClock() {
		return s
	}
	used, end := f.current(s, t)
	offset := end - (t.Now + f.left(t))
	if max(offset, -offset) < min(clockError, max(step, -step)/2) {
		// The bucket comes from a replica whose clock was right, or was corrected first.
		return s
	}
	// A clock that was far ahead must not lock the key out until that date.
	grace := min(maxRepeat, f.Per/2)
	soon := Time{Now: t.Now + grace, Wall: t.Wall + grace}
	return f.state(used, min(end-step, soon.Now+f.left(soon)), t)
}
