package hosts

import (
	"fmt"
	"time"
)

// leaseHotKey checks both bounds of leases. Each round has a new key, and must keep the bounds. On a busy machine
// a round may have no leases or no denials. Such a round shows nothing, so another round follows.
func (l *testbed) leaseHotKey() {
	round := 0
	l.await(0, func() string {
		round++
		before := l.leased()
		until := clock() + int64(time.Second)
		l.all(func(int) command { return command{Do: "use hot key", Scenario: round, Until: until} })
		leased, denials := l.leased()-before, l.judgeHotKey(hotTarget(round))
		if leased == 0 || denials == 0 {
			return fmt.Sprintf("%d decisions by leases and %d denials show nothing", leased, denials)
		}
		l.Logf("%d decisions by leases", leased)
		return ""
	})
}

// leased returns the number of decisions by leases at all replicas.
func (l *testbed) leased() (requests int64) {
	for _, h := range l.running() {
		requests += h.ask(command{Do: "state"}).Leased
	}
	return requests
}

// judgeHotKey compares the requests for a key with its limit, and returns the number of the owner's denials.
func (l *testbed) judgeHotKey(t target) (denials int) {
	var histories []history
	for _, h := range l.running() {
		history, err := readJournal(h.process.journal, h.process.ended)
		if err != nil {
			l.Fatal(err)
		}
		histories = append(histories, history)
	}
	requests, b := byKey(histories, t.number, 1)[0], t.bucket()
	over, mostOver := findExcess(requests, b).by, exact.over(requests, b, span{})
	lost, _ := findShortage(requests, exact.charges(requests, b, span{}), b, 0)
	mostLost := b.burst/100 + doubtful(requests)
	l.Logf("%d tokens over the limit (at most %d), %d denied early (at most %d)", over, mostOver, lost, mostLost)
	if over > mostOver || lost > mostLost {
		l.Fatal(describe(requests, span{l.made, clock()}, l.made))
	}
	return len(where(requests, func(r request) bool { return r.outcome == denied && !r.degraded }))
}
