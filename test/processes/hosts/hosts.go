// Package hosts runs Shoal in real processes, each in a network namespace of its own. The tests kill
// and suspend processes and break links, and then check the guarantees in both directions: not too
// many tokens passed, and no request was denied too early.
//
//	bash .ci/hosts [FILE]
//
// The tests need Linux, root, control groups, and the commands ip (iproute2) and nft (nftables), and take
// about three minutes. Without the environment variable SHOAL_HOSTS only the checker is tested. FILE gets
// the table for docs/guarantees.md.
//
// The testbed is a bridge and five hosts, each in its own namespace. All traffic stays inside. A
// replica is the test program, started again: it runs a cluster.Node, and reads commands in JSON from
// its standard input. The replica ends with its input.
//
// Each replica writes its requests to a journal, a file mapped into memory. So the journal is
// complete after kill -9, too. All times are CLOCK_MONOTONIC, which all processes of a machine share.
// Afterwards the checker (check.go) compares all journals with the limits. The exact time of a
// decision is unknown, so the checker reports a fault only if no possible times explain the answers.
//
// Other programs may use the processors meanwhile. So each replica notes when it stood still, and
// that time doesn't count as a late answer.
package hosts

import "time"

// outcome is the result of a request.
type outcome uint8

const (
	open outcome = iota // the process was killed before the answer
	allowed
	denied
	failed     // with an error
	standstill // no request
)

func (o outcome) String() string {
	return [...]string{"open", "allowed", "denied", "failed", "standstill"}[o]
}

// request is a call of Take for one token. The times are nanoseconds of CLOCK_MONOTONIC. The decision
// was made between them.
type request struct {
	at, end  int64
	key      int
	outcome  outcome
	degraded bool
	by       int // number of the asking process
}

// span is the time between two times.
type span struct{ from, to int64 }

// history has the requests of one process.
type history struct {
	requests []request
	stalls   []span // when the process was ready to run, and didn't run
}

// limit is a token bucket: count tokens come back in per.
type limit struct {
	count int64
	per   time.Duration
	burst int64
}

// over returns the tokens that come back in the time t, rounded up.
func (l limit) over(t time.Duration) int64 {
	return ceil(int64(t)*l.count, int64(l.per))
}

// within returns the tokens that may pass in any interval of length t.
func (l limit) within(t time.Duration) int64 { return l.burst + l.over(t) }

// ceil returns a/b, rounded up. b is positive.
func ceil(a, b int64) int64 {
	q := a / b
	if a%b > 0 {
		q++
	}
	return q
}
