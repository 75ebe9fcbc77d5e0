package sim

import (
	"time"
)

// knownBug is a bug that isn't fixed yet. It excuses only the violations that it causes.
type knownBug struct {
	name     string
	issue    int      // that will fix it
	schedule Schedule // shows it; after the fix, move it to TestRegressions
	causes   func(*history, *Violation) bool
}

const ms = time.Millisecond

var known = []*knownBug{
	{
		name: "D1: calls of a storage that hangs pile up", issue: 42,
		schedule: Story(Setup{Replicas: 2, Disks: "shared", Light: true}, Event{Kind: "hanging storage", For: 60_000 * ms}),
		causes:   func(_ *history, v *Violation) bool { return v.Promise == Growing && v.event == hangingDisks },
	},
}
