package outgoing

import "time"

// answer is how a try has ended.
type answer struct {
	outcome outcome
	pause   time.Duration // that the provider has asked of all requests; or 0
}

// outcome says how far a try has come, and so what it costs.
type outcome int

const (
	served     outcome = iota // the provider has answered, and may have done the work
	turnedAway                // the provider has answered without doing the work
	lost                      // no answer has come, but the provider may have done the work
	unsent                    // there was no connection to the provider
)

func (o outcome) isAnswered() bool { return o == served || o == turnedAway }
