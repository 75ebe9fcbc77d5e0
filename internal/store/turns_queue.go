package store

import (
	"cmp"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/internal/limit"
)

// The bounds on the turns that a shard remembers.
const (
	maxBookedTurns    = 8192
	maxCancelledTurns = 4096
)

// maxReceiptError is how much later than its turn a receipt's time is expected to be.
const maxReceiptError = int64(time.Second)

// turn is the position of a request in the queue of one bucket.
type turn struct {
	time, tokens int64
}

func compareTurns(a, b turn) int {
	return cmp.Or(cmp.Compare(a.time, b.time), cmp.Compare(a.tokens, b.tokens))
}

// booking is the note about a turn whose caller still waits.
type booking struct {
	serial uint64 // of the caller's receipt
	time   int64
}

// turnCounts are the lengths of queue.booked and queue.cancelled, summed over a shard.
type turnCounts struct {
	booked, cancelled int
}

// queue has what the owner knows about the turns of one bucket. A nil queue knows none.
type queue struct {
	spec   limit.Spec  // the limit under which the times are valid
	counts *turnCounts // of the shard

	booked []booking // in the order of booking
	// Once hasBooked is set, booked has every turn from completeFrom on that has a serial and a caller.
	hasBooked    bool
	completeFrom int64

	cancelled []turn            // still charged, because later turns follow them; sorted
	vacant    map[int64][]int64 // the sorted times of the cancelled turns that are exact, by their tokens
}

// queueOf returns the queue of a bucket without the turns that have passed, or nil. It drops a queue that
// was formed under another limit than part.
func (sh *shard) queueOf(id Digest, part *limit.Part, now int64) *queue {
	q := sh.queues[id]
	if q == nil {
		return nil
	}
	if part == nil || q.spec != part.Spec {
		sh.dropQueue(id)
		return nil
	}
	q.dropPassed(now)
	return q
}

func (sh *shard) addQueue(id Digest, part *limit.Part) *queue {
	if sh.queues == nil {
		sh.queues = map[Digest]*queue{}
	}
	q := &queue{spec: part.Spec, counts: &sh.turnCounts}
	sh.queues[id] = q
	return q
}

func (sh *shard) dropQueue(id Digest) {
	if q := sh.queues[id]; q != nil {
		sh.turnCounts.booked -= len(q.booked)
		sh.turnCounts.cancelled -= len(q.cancelled)
		delete(sh.queues, id)
	}
}

// sweepQueues drops the turns that have passed, and the queues that are then empty.
func (sh *shard) sweepQueues(now int64) {
	for id, q := range sh.queues {
		q.dropPassed(now)
		before := len(q.booked)
		q.booked = slices.DeleteFunc(q.booked, func(b booking) bool { return b.hasPassed(now) })
		q.counts.booked -= before - len(q.booked)
		if len(q.booked)+len(q.cancelled) == 0 {
			sh.dropQueue(id)
		}
	}
}

// hasPassed reports whether the turn is over, also by the time in its receipt.
func (b booking) hasPassed(now int64) bool { return b.time <= now-maxReceiptError }

// dropPassed drops the turns that have passed. A booking that took a vacancy stands behind later turns, so
// it is left to sweepQueues.
func (q *queue) dropPassed(now int64) {
	for len(q.booked) > 0 && q.booked[0].hasPassed(now) {
		q.booked = q.booked[1:]
		q.counts.booked--
	}
	for len(q.cancelled) > 0 && q.cancelled[0].time <= now {
		q.removeCancelled(q.cancelled[0])
	}
}

// book notes the time of a turn, if the shard has room.
func (q *queue) book(serial uint64, time int64) {
	if !q.hasBooked { // any turns without a note lie before the first with one
		q.hasBooked, q.completeFrom = true, time
	}
	if q.counts.booked >= maxBookedTurns {
		q.completeFrom = max(q.completeFrom, time+maxReceiptError)
		return
	}
	q.booked = append(q.booked, booking{serial, time})
	q.counts.booked++
}

// unbook removes the note about a turn, and returns its time.
func (q *queue) unbook(serial uint64) (time int64, ok bool) {
	if q == nil {
		return 0, false
	}
	i := slices.IndexFunc(q.booked, func(b booking) bool { return b.serial == serial })
	if i < 0 {
		return 0, false
	}
	time = q.booked[i].time
	q.booked = deleteAt(q.booked, i)
	q.counts.booked--
	return time, true
}

// knowsTurnsAt reports whether a waiting caller with a turn at that time would have a note.
func (q *queue) knowsTurnsAt(time int64) bool {
	return q != nil && q.hasBooked && time >= q.completeFrom
}

func (q *queue) addCancelled(u turn, isVacant bool) {
	i, _ := slices.BinarySearchFunc(q.cancelled, u, compareTurns)
	q.cancelled = slices.Insert(q.cancelled, i, u)
	q.counts.cancelled++
	if !isVacant {
		return
	}
	if q.vacant == nil {
		q.vacant = map[int64][]int64{}
	}
	i, _ = slices.BinarySearch(q.vacant[u.tokens], u.time)
	q.vacant[u.tokens] = slices.Insert(q.vacant[u.tokens], i, u.time)
}

// removeCancelled removes u, which must be one of q.cancelled.
func (q *queue) removeCancelled(u turn) {
	i, _ := slices.BinarySearchFunc(q.cancelled, u, compareTurns)
	q.cancelled = deleteAt(q.cancelled, i)
	q.counts.cancelled--
	times := q.vacant[u.tokens]
	switch i, isVacant := slices.BinarySearch(times, u.time); {
	case isVacant && len(times) == 1:
		delete(q.vacant, u.tokens)
	case isVacant:
		q.vacant[u.tokens] = deleteAt(times, i)
	}
}

func (q *queue) firstVacant(tokens int64) (_ turn, ok bool) {
	times := q.vacant[tokens]
	if len(times) == 0 {
		return turn{}, false
	}
	return turn{times[0], tokens}, true
}

func (q *queue) lastCancelled() (_ turn, ok bool) {
	if q == nil || len(q.cancelled) == 0 {
		return turn{}, false
	}
	return q.cancelled[len(q.cancelled)-1], true
}

// deleteAt removes s[i]. It moves the shorter side, because most turns leave at either end of a queue.
func deleteAt[T any](s []T, i int) []T {
	if i >= len(s)/2 {
		return slices.Delete(s, i, i+1)
	}
	copy(s[1:], s[:i])
	return s[1:]
}
