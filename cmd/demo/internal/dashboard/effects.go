package dashboard

import (
	"fmt"
	"slices"
	"time"
)

// effects says when the effects of commands have arrived. Only expect may be called by several
// goroutines.
type effects struct {
	added   chan effect
	waiting []effect
}

// effect is the effect of a command.
type effect struct {
	began   time.Duration // of the command
	text    string
	arrived func(observation) bool
}

const (
	maxEffects = 64          // further commands have no event for their effect
	maxWait    = time.Minute // for an effect
)

func newEffects() effects { return effects{added: make(chan effect, maxEffects)} }

// expect waits until arrived returns true.
func (e *effects) expect(now time.Duration, text string, arrived func(observation) bool) {
	select {
	case e.added <- effect{now, text, arrived}:
	default:
	}
}

// arrived returns the text and the duration of each effect that has arrived.
func (e *effects) arrived(o observation, now time.Duration) (texts []string) {
	for len(e.added) > 0 {
		e.waiting = append(e.waiting, <-e.added)
	}
	e.waiting = slices.DeleteFunc(e.waiting, func(f effect) bool {
		if f.arrived(o) {
			texts = append(texts, fmt.Sprintf("%s, after %s", f.text, short(now-f.began)))
			return true
		}
		return now-f.began > maxWait
	})
	return texts
}

// short formats a duration as "250 ms" or "1.3 s".
func short(d time.Duration) string {
	if d < time.Second {
		return fmt.Sprintf("%d ms", max(d, pollInterval).Round(10*time.Millisecond).Milliseconds())
	}
	return fmt.Sprintf("%.1f s", d.Seconds())
}
