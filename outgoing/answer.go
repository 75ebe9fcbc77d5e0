package outgoing

import "time"

// tryResult is the result of one attempt to send a call.
type tryResult struct {
	outcome outcome
	pause   time.Duration // how long the provider asked to wait, or 0
}

// outcome records how far an attempt got, which determines the refunds.
type outcome int

const (
	processed outcome = iota // the provider did the work, or may have: all charges stay
	rejected                 // the provider answered without doing the work; see limits.refundsFailures
	unsent                   // there was no connection to the provider: all charges are refunded
)
