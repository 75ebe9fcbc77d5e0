package ownership

import (
	"context"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/handoff"
	"github.com/shoal-dev/shoal/cluster/internal/idle"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
)

const (
	// moveInterval is the time between two calls of startCalls, as long as a partition is
	// active.
	moveInterval = 50 * time.Millisecond
	// releaseDelay is the delay of a transfer without a claim by the assigned owner. After a
	// split both sides are owners, and claim nothing.
	releaseDelay = 250 * time.Millisecond
	// claimDelay is the pause after a failed claim, and transferDelay the pause if an owner has
	// answered. The owner will send a transfer.
	claimDelay    = 20 * time.Millisecond
	transferDelay = time.Second
	// After shortSilence a member gets no partition. After longSilence a member can't stop a
	// claim, and is no standby.
	shortSilence = 300 * time.Millisecond
	longSilence  = time.Second
	// A call may take callTime and byteTime for each byte. A shorter time doesn't help, because TCP
	// repeats what is lost. With a time below the round trip no call would ever succeed.
	callTime = 2 * time.Second
	byteTime = time.Microsecond
	// maxBatch is the length of a full batch of copies or answers. A batch of moves is shorter, because
	// requests for its partitions wait for the whole batch.
	maxBatch = 256 << 10
	maxMoves = 64 << 10
	// After a long batch of moves the sender pauses for pauseTime for each byte, so that requests notice
	// little: 5 MB/s.
	pauseTime = 200 * time.Nanosecond
	// reportInterval is the shortest time between two calls of startCalls for new charges.
	reportInterval = 5 * time.Millisecond
	// reportTime is how long a replica keeps an acknowledged report. By then the standby has a
	// copy with the charges.
	reportTime = 2 * callTime
)

// pace has the times for the next steps of a partition.
type pace struct {
	claim        int64 // the earliest time of the next claim
	displaced    int64 // the time when the ring first named another owner
	requested    bool  // the assigned owner has claimed the partition
	transfer     int64 // the earliest time of the next transfer, after a rejection
	acknowledged int64 // the time of the last acknowledged report
	lacksSaved   bool  // the owner has answered, and lacks partition.saved
}

// moveLoop sleeps while no partition has anything to do.
func (o *Ownership) moveLoop(ctx context.Context) {
	for idle.Wait(ctx, o.moves) {
		for ctx.Err() == nil && o.startCalls(ctx) {
			idle.WaitAtMost(ctx, o.moves, moveInterval)
		}
	}
}

// reportLoop wakes moveLoop once for many charges, because moveLoop looks at all partitions.
func (o *Ownership) reportLoop(ctx context.Context) {
	for idle.Wait(ctx, o.charges) {
		o.moves.Send()
		idle.Sleep(ctx, reportInterval)
	}
}

// startCalls starts all calls that are due now. The result is false if no partition is active.
func (o *Ownership) startCalls(ctx context.Context) (busy bool) {
	o.lock()
	defer o.mu.Unlock()
	v := o.view.Load()
	if v == nil {
		return false
	}
	now := o.Now()
	silent := o.silentMembers(now, longSilence)
	var active []int
	for i := range o.partitions {
		if o.step(i, silent, now) {
			active = append(active, i)
		}
	}
	for _, to := range v.Members {
		if to == o.Self || o.calling[to] {
			continue
		}
		due := slices.DeleteFunc(slices.Clone(active), func(i int) bool { return !o.isDue(i, to, now) })
		if len(due) == 0 {
			continue
		}
		o.calling[to] = true
		o.Go("calling about partitions", func() { o.call(ctx, to, due) })
	}
	return len(active) > 0
}

func (o *Ownership) silentMembers(now int64, time time.Duration) (silent []replica.Incarnation) {
	for _, m := range o.members.Members {
		if m != o.Self && o.isSilent(m, now, time) {
			silent = append(silent, m)
		}
	}
	return silent
}

func (o *Ownership) isSilent(member replica.Incarnation, now int64, time time.Duration) bool {
	since := o.SilentSince(member)
	return since != 0 && now-since >= int64(time)
}

// step starts a claim, and ends waits that last too long. A partition is active until the
// assigned owner owns the partition, and all charges are reported.
func (o *Ownership) step(i int, silent []replica.Incarnation, now int64) (active bool) {
	p, assigned := &o.partitions[i], o.view.Load().Assigned[i]
	state := p.handoff.State()
	if state == handoff.Owned {
		if assigned == o.Self || assigned == 0 {
			p.pace = pace{}
			return false
		}
		if p.pace.displaced == 0 {
			p.pace.displaced = now
		}
		return true
	}
	if assigned == o.Self && state != handoff.Sending && !p.handoff.Claiming() && now >= p.pace.claim {
		o.update(i, now, func(p *partition, _ buckets) { p.handoff.StartClaim(o.members) })
	}
	if len(silent) > 0 && p.handoff.Claiming() {
		o.update(i, now, func(p *partition, _ buckets) {
			for _, m := range silent {
				if p.handoff.Force(o.members, m) {
					o.metrics.Forced++
				}
			}
		})
	}
	if len(p.notes.reports) > 0 && !p.notes.isWaiting() && now-p.pace.acknowledged > int64(reportTime) {
		o.update(i, now, func(p *partition, _ buckets) { p.notes.forget(p.notes.acknowledged) })
	}
	return p.handoff.State() != handoff.Owned && (state != handoff.None || assigned == o.Self || len(p.notes.reports)+len(p.notes.fresh)+len(p.saved) > 0)
}

// isDue reports whether a message about a partition must go to a member now.
func (o *Ownership) isDue(i int, to replica.Incarnation, now int64) bool {
	p, v := &o.partitions[i], o.view.Load()
	if p.handoff.State() == handoff.Owned {
		return o.nextOwner(i, now) == to
	}
	if m, due := p.handoff.Pending(o.members, to, v.Assigned[i]); due {
		return m.Kind != handoff.Claim || o.isTurn(i, to)
	}
	return (p.notes.isWaiting() || len(p.saved) > 0) && o.Owner(i) == to
}

// isTurn reports whether a member gets a claim now. The standby of the claimant comes first: the
// standby owned the partition before the claimant joined. An owner's answer ends the claim, and
// no member sends a copy in vain.
func (o *Ownership) isTurn(i int, to replica.Incarnation) bool {
	first := o.view.Load().Standby(i)
	_, due := o.partitions[i].handoff.Pending(o.members, first, o.Self)
	return first == to || !due
}

// nextOwner returns the receiver of a transfer that is due now, or 0.
func (o *Ownership) nextOwner(i int, now int64) replica.Incarnation {
	v, pace := o.view.Load(), &o.partitions[i].pace
	if now < pace.transfer || !v.Leaving && !pace.requested && now-pace.displaced < int64(releaseDelay) {
		return 0
	}
	assigned := v.Assigned[i]
	isSilent := o.isSilent(assigned, now, shortSilence)
	switch {
	case v.Leaving && (isSilent || o.failing[assigned]):
		return o.reachable(i, now)
	case isSilent:
		return 0
	}
	return assigned
}

// reachable returns a member with assigned partitions that isn't silent, or 0. If possible, the
// member has answered the last call. For different partitions the results differ.
func (o *Ownership) reachable(i int, now int64) replica.Incarnation {
	if now-o.checked >= int64(leaveInterval) {
		o.checked, o.receivers = now, o.findReceivers(now)
	}
	if len(o.receivers) == 0 {
		return 0
	}
	return o.receivers[i%len(o.receivers)]
}

// findReceivers returns all possible results of reachable.
func (o *Ownership) findReceivers(now int64) (receivers []replica.Incarnation) {
	v := o.view.Load()
	for _, m := range v.Members {
		if m != o.Self && slices.Contains(v.Assigned, m) && !o.isSilent(m, now, shortSilence) {
			receivers = append(receivers, m)
		}
	}
	isFailing := func(m replica.Incarnation) bool { return o.failing[m] }
	if answering := slices.DeleteFunc(slices.Clone(receivers), isFailing); len(answering) > 0 {
		return answering
	}
	return receivers
}

// call sends the messages about some partitions to a member. A transfer stops all decisions for
// its partition until the member answers. So an empty batch first makes sure of an answer.
func (o *Ownership) call(ctx context.Context, to replica.Incarnation, due []int) {
	defer func() {
		o.lock()
		defer o.mu.Unlock()
		delete(o.calling, to)
	}()
	batch := newBatch(nil, to)
	if slices.ContainsFunc(due, o.Store.Owns) && o.send(ctx, to, batch) != nil {
		return
	}
	for _, i := range due {
		if batch = o.appendDue(batch, i, to); len(batch) > maxMoves {
			break
		}
	}
	if o.send(ctx, to, batch) != nil {
		return
	}
	if !o.view.Load().Leaving && len(batch) > maxMoves/2 {
		idle.Sleep(ctx, time.Duration(len(batch))*pauseTime)
	}
	if len(batch) > maxMoves {
		o.moves.Send() // for the partitions that are left
	}
}

// send sends a batch and handles the answers.
func (o *Ownership) send(ctx context.Context, to replica.Incarnation, batch []byte) error {
	ctx, cancel := context.WithTimeout(ctx, callTime+time.Duration(len(batch))*byteTime)
	defer cancel()
	answers, err := o.Call(ctx, to, CallKind, batch)
	if err == nil {
		_, err = o.receiveBatch(to, answers)
	}
	o.lock()
	o.failing[to] = err != nil
	o.mu.Unlock()
	if err != nil {
		o.Log.Debug("a call about partitions failed", "error", err)
	}
	return err
}

// appendDue appends the message about a partition, unless the message isn't due any more.
func (o *Ownership) appendDue(batch []byte, i int, to replica.Incarnation) []byte {
	o.lock()
	defer o.mu.Unlock()
	now := o.Now()
	if !o.isDue(i, to, now) {
		return batch
	}
	m := message{partition: i}
	o.update(i, now, func(p *partition, _ buckets) { p.handoff.Release(o.members, to) })
	o.update(i, now, func(p *partition, b buckets) {
		var due bool
		m.Message, due = p.handoff.Pending(o.members, to, o.view.Load().Assigned[i])
		switch {
		case !due:
			m.Message = handoff.Message{Kind: sendReports}
			if p.notes.written == p.notes.acknowledged { // one report is under way at a time
				p.notes.write()
			}
			m.reports = p.notes.reports
			if p.pace.lacksSaved {
				m.saved = p.saved
			}
		case m.Kind == handoff.Transfer:
			o.Redirect(i, to)
			m.snapshot, m.answers, m.slots = p.snapshot(b), o.Answers.Append(nil, i, now), o.Slots.Append(nil, i, now)
		case m.Kind == handoff.Claim:
			m.position, m.past = p.position, append(p.savedHistory(), p.past...)
		}
	})
	return appendMessage(batch, &m, now)
}
