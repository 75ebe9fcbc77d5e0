package outgoing

import "time"

// answer is the result of one try.
type answer struct {
	outcome outcome
	pause   time.Duration // how long the provider asked to wait, or 0
}

// outcome says how far a try got, and so what it costs.
type outcome int

const (
	worked   outcome = iota // the provider did the work, or may have: all charges stay
	rejected                // the provider answered without doing the work: see refundsFailures
	unsent                  // there was no connection to the provider: all charges are refunded
)
