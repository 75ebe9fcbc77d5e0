package slack

import (
	"context"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/idle"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/store"
)

// An urgent report is sent at once. Other reports follow a schedule: the wall clock is divided into
// ticks, and in tick i all replicas send their reports for the keys that member i mod N owns. So a
// replica sends ten batches a second in a cluster of any size, and each owner receives the reports
// of all replicas together, and can pass them on to its standbys in one copy. A replica with a
// wrong clock reports at other times, which only costs extra messages.

const (
	tick = 100 * time.Millisecond
	// maxBatch bounds the reports sent together. It is well below the number of answers that an
	// owner caches per requester, so a retried report is charged only once.
	maxBatch = 512
	// maxUrgentKeys bounds the queue of keys to report at once. If it is full, a report is sent on
	// the regular schedule.
	maxUrgentKeys = 1024
	// pollsPerAnswer is how many further polls (see Report.isPoll) each answered poll permits. With
	// 8, the rounds have 1, 9, 73, ... polls, so that all MaxKeys keys are polled within seven
	// rounds.
	pollsPerAnswer = 8
	// flushPollInterval is how often Flush checks for unconfirmed tokens.
	flushPollInterval = time.Millisecond
)

// batches groups reports by the owner to send them to.
type batches map[replica.Incarnation][]*Report

// Run sends the reports until ctx ends. It sleeps while there are none.
func (t *Table) Run(ctx context.Context) {
	wall := func() time.Duration { return time.Duration(clock.From(ctx).Wall().UnixNano()) }
	for idle.Wait(ctx, t.wake) {
		for lastTick := wall() / tick; t.openReports.Load() > 0; {
			due := batches{}
			t.collectUrgent(due)
			now := wall()
			if i := now / tick; i != lastTick {
				t.collect(due, t.rationPolls(t.dueInTick(int64(i))))
				lastTick = i
			}
			t.send(due)
			if !idle.WaitAtMost(ctx, t.wake, tick-now%tick) {
				return
			}
		}
	}
}

// dueInTick returns a predicate that selects the reports to send in tick i. It also selects reports
// that missed their tick because the process was paused, the clock was set, or the owner isn't a
// member.
func (t *Table) dueInTick(i int64) func(*Report) bool {
	ids := t.members.Load().ids
	var owner replica.Incarnation
	if len(ids) > 0 {
		owner = ids[uint64(i)%uint64(len(ids))]
	}
	overdue := t.config.Now().Add(-time.Duration(len(ids)) * tick)
	return func(r *Report) bool {
		return r.openedAt <= overdue || t.config.Owner(r.digest.Partition()) == owner
	}
}

// rationPolls returns a predicate for one tick that selects the same reports as isDue, but only
// some of the polls, the empty reports that check whether a silent owner is back.
//
// A frozen owner leaves thousands of keys waiting for its answer, and polls for all of them would be
// many times the usual traffic. So a tick has one poll, and more only as polls are answered, like
// TCP's slow start (RFC 5681, section 3.1).
func (t *Table) rationPolls(isDue func(*Report) bool) func(*Report) bool {
	pollsLeft := 1 + pollsPerAnswer*t.answeredPolls.Swap(0)
	return func(r *Report) bool {
		if !r.isPoll() {
			return isDue(r)
		}
		if pollsLeft == 0 || !isDue(r) {
			return false
		}
		pollsLeft--
		return true
	}
}

// markUrgent schedules an open report to be sent at once. It ignores a nil or empty report. The
// lock of the report's shard is held.
func (t *Table) markUrgent(r *Report) {
	if r.tokenCount() == 0 || r.state != open || r.isUrgent {
		return
	}
	r.isUrgent = true
	t.queueUrgent(r.digest)
}

func (t *Table) queueUrgent(d store.Digest) {
	select {
	case t.urgent <- d:
		t.wake.Send()
	default:
	}
}

// collectUrgent adds the urgent reports to the batches. It skips a key whose previous report is
// still in flight; Confirm queues that key again.
func (t *Table) collectUrgent(due batches) {
	for range len(t.urgent) {
		d := <-t.urgent
		s := t.lockShard(d)
		if k := s.open[d]; k != nil && k.sent == nil {
			t.addToBatch(due, t.markSent(s, k))
		}
		s.mu.Unlock()
	}
}

// collect adds the open reports that are due to the batches.
func (t *Table) collect(due batches, isDue func(*Report) bool) {
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.Lock()
		for _, k := range s.open {
			if k.sent == nil && isDue(k.open) {
				t.addToBatch(due, t.markSent(s, k))
			}
		}
		s.mu.Unlock()
	}
}

func (t *Table) addToBatch(due batches, r *Report) {
	owner := t.config.Owner(r.digest.Partition())
	due[owner] = append(due[owner], r)
}

// send starts a goroutine for each owner, so that a slow owner delays only its own reports.
func (t *Table) send(due batches) {
	for owner, reports := range due {
		t.config.Go("reporting slack", func() {
			for batch := range slices.Chunk(reports, maxBatch) {
				t.config.Send(owner, batch)
			}
		})
	}
}

// Flush sends all reports that hold tokens, and waits until they are confirmed or ctx ends.
// Config.IsLeaving must already return true.
func (t *Table) Flush(ctx context.Context) {
	for t.Metrics().Unconfirmed > 0 {
		due := batches{}
		t.collect(due, func(r *Report) bool { return r.tokens > 0 })
		t.send(due)
		if !idle.Sleep(ctx, flushPollInterval) {
			return
		}
	}
}
