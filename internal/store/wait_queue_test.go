package store

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// A wait queue answers as a sorted list of its places would.
func TestWaitQueueIsASortedList(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		q, list := &waitQueue{bySerial: map[uint64]*place{}}, []place{}
		small := rapid.Int64Range(0, 9)
		drawPosition := func(t *rapid.T) position {
			return position{rapid.Uint64Range(0, 2).Draw(t, "class"), small.Draw(t, "arrived"), rapid.Uint64Range(1, 30).Draw(t, "serial")}
		}
		t.Repeat(map[string]func(*rapid.T){
			"put": func(t *rapid.T) {
				p := place{position: drawPosition(t), tokens: small.Draw(t, "tokens"), expires: rapid.Int64Range(0, 99).Draw(t, "expires")}
				q.put(new(p))
				list = append(slices.DeleteFunc(list, func(q place) bool { return q.serial == p.serial }), p)
				slices.SortFunc(list, func(p, q place) int { return p.compare(q.position) })
			},
			"remove": func(t *rapid.T) {
				serial := drawPosition(t).serial
				q.remove(serial)
				list = slices.DeleteFunc(list, func(p place) bool { return p.serial == serial })
			},
			"expire": func(t *rapid.T) {
				now := rapid.Int64Range(0, 30).Draw(t, "now")
				q.removeExpired(now)
				list = slices.DeleteFunc(list, func(p place) bool { return p.expires <= now })
			},
			"": func(t *rapid.T) {
				var sum total
				for _, p := range list {
					if got := q.before(p.position); got != sum {
						t.Fatalf("before(%v) = %v, want %v", p.position, got, sum)
					}
					for token := range p.tokens {
						if got, before := q.callerAfter(sum.tokens + token); got.serial != p.serial || before != sum.tokens {
							t.Fatalf("callerAfter(%d) = %d, %d; want %d, %d", sum.tokens+token, got.serial, before, p.serial, sum.tokens)
						}
					}
					sum = total{sum.callers + 1, sum.tokens + p.tokens}
				}
				if got := q.root.total(); got != sum || len(q.bySerial) != len(list) {
					t.Fatalf("the queue has %v and %d serials, want %v", got, len(q.bySerial), sum)
				}
			},
		})
	})
}
