package dashboard

import (
	"fmt"
	"slices"
	"time"
)

// pendingEffects tracks the user's commands, such as killing a replica, until they take effect in
// the cluster. Only its expect method is safe for concurrent use.
type pendingEffects struct {
	added   chan effect
	waiting []effect
}

// effect is the expected outcome of a command, such as a replica having joined.
type effect struct {
	began  time.Duration // when the command ran
	text   string
	isDone func(observation) bool
}

const (
	maxEffects    = 64          // most effects added between two polls; more are dropped
	effectTimeout = time.Minute // an effect that takes longer is never logged
)

func newPendingEffects() pendingEffects { return pendingEffects{added: make(chan effect, maxEffects)} }

// expect arranges for text to be logged once isDone reports that a command has taken effect. It
// doesn't block.
func (e *pendingEffects) expect(now time.Duration, text string, isDone func(observation) bool) {
	select {
	case e.added <- effect{now, text, isDone}:
	default:
	}
}

// takeCompleted removes the effects that o shows as done, and returns a log line with the text and
// duration of each. It also drops effects older than effectTimeout.
func (e *pendingEffects) takeCompleted(o observation, now time.Duration) (texts []string) {
	for len(e.added) > 0 {
		e.waiting = append(e.waiting, <-e.added)
	}
	e.waiting = slices.DeleteFunc(e.waiting, func(f effect) bool {
		if f.isDone(o) {
			texts = append(texts, fmt.Sprintf("%s, after %s", f.text, formatDuration(now-f.began)))
			return true
		}
		return now-f.began > effectTimeout
	})
	return texts
}

// formatDuration formats a duration as "250 ms" or "1.3 s".
func formatDuration(d time.Duration) string {
	if d < time.Second {
		return fmt.Sprintf("%d ms", max(d, pollInterval).Round(10*time.Millisecond).Milliseconds())
	}
	return fmt.Sprintf("%.1f s", d.Seconds())
}
