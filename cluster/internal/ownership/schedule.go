package ownership

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/handoff"
	"github.com/shoal-dev/shoal/cluster/internal/idle"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/clock"
)

// moveLoop sends all messages except copies: claims, transfers and reports. It keeps no queue. Each
// pass looks at all partitions, and sends what is due. So a lost message is simply due again.

const (
	// moveInterval is the time between two passes, as long as a partition is active.
	moveInterval = 50 * time.Millisecond
	// reportInterval is the shortest time between two passes for new charges.
	reportInterval = 5 * time.Millisecond
	// After shortSilence a member gets no partition. After longSilence a member can't stop a
	// claim, is no standby, and doesn't count for MinReplicas.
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
	// little: 2 MB/s.
	pauseTime = 500 * time.Nanosecond
)

// timing says when the next messages about a partition are due.
type timing struct {
	// Of an owner:
	displaced clock.Instant // when the ring first named another owner
	transfer  clock.Instant // the earliest time of the next transfer, after a rejection

	// Of other replicas:
	claim            clock.Instant // the earliest time of the next claim
	ask              clock.Instant // the earliest time to ask the owner for a confirmation
	askingSince      clock.Instant
	acknowledged     clock.Instant // when the owner last answered
	ownerLacksStrays bool
}

func (t *timing) startAsking(now clock.Instant) { t.ask, t.askingSince = now, now }

// backOff asks less often the longer a confirmation takes, but at least once a second.
func (t *timing) backOff(now clock.Instant) {
	t.ask = now.Add(min(now.Sub(t.askingSince)/4, time.Second))
}

// moveLoop sleeps while no partition is active.
func (o *Ownership) moveLoop(ctx context.Context) {
	for idle.Wait(ctx, o.moves) {
		for ctx.Err() == nil {
			isBusy := o.pass(ctx)
			if !isBusy {
				break
			}
			idle.WaitAtMost(ctx, o.moves, moveInterval)
		}
	}
}

// reportLoop wakes moveLoop once for many charges, because a pass looks at all partitions.
func (o *Ownership) reportLoop(ctx context.Context) {
	for idle.Wait(ctx, o.charges) {
		o.moves.Send()
		idle.Sleep(ctx, reportInterval)
	}
}

// pass starts all calls that are due now. The result is false if no partition is active.
func (o *Ownership) pass(ctx context.Context) (isBusy bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.HasView() {
		return false
	}
	now := o.Now()
	o.noteAdmissions()
	o.checkMinimum(now)
	silent := o.silentMembers(now)
	due := map[replica.Incarnation][]int{}
	for i := range o.partitions {
		o.advance(i, silent, now)
		if !o.isActive(i) {
			continue
		}
		isBusy = true
		for _, to := range o.addressees(i, now) {
			if !o.calling[to] && o.isDue(i, to, now) {
				due[to] = append(due[to], i)
			}
		}
	}
	for _, to := range o.members.Members {
		if to != o.Self && len(due[to]) > 0 {
			o.calling[to] = true
			o.sortByUrgency(due[to])
			o.Go("calling about partitions", func() { o.call(ctx, to, due[to]) })
		}
	}
	return isBusy
}

// sortByUrgency orders partitions for a batch, which may have no room for all. Moves come first, and then the
// partitions that have waited longest. Under overload new reports are due all the time, and would crowd others out.
func (o *Ownership) sortByUrgency(due []int) {
	waitsSince := func(i int) clock.Instant {
		p := &o.partitions[i]
		if p.handoff.State() != handoff.None || p.handoff.Claiming() {
			return -1
		}
		return p.timing.acknowledged
	}
	slices.SortStableFunc(due, func(i, j int) int { return cmp.Compare(waitsSince(i), waitsSince(j)) })
}

// addressees returns the replicas that may be due a message about a partition. For most partitions that
// is a single one, so a pass doesn't get slower with the number of members.
func (o *Ownership) addressees(i int, now clock.Instant) []replica.Incarnation {
	p := &o.partitions[i]
	switch {
	case p.isOwned():
		return []replica.Incarnation{o.nextOwner(i, now)}
	case p.handoff.State() == handoff.None && !p.handoff.Claiming():
		return []replica.Incarnation{o.custodian(i, now)}
	}
	return o.members.Members
}

// silentMembers returns the members with a long silence.
func (o *Ownership) silentMembers(now clock.Instant) (silent []replica.Incarnation) {
	for _, m := range o.members.Members {
		if m != o.Self && o.isSilent(m, now, longSilence) {
			silent = append(silent, m)
		}
	}
	return silent
}

func (o *Ownership) isSilent(member replica.Incarnation, now clock.Instant, atLeast time.Duration) bool {
	since := o.SilentSince(member)
	return since != 0 && now.Sub(since) >= atLeast
}

// advance does what the passing of time asks of a partition.
func (o *Ownership) advance(i int, silent []replica.Incarnation, now clock.Instant) {
	p := &o.partitions[i]
	hasLostHeir := p.isOwned() && len(p.strays) > 0 && p.room.heir == 0 // by a change of the view
	if hasLostHeir {
		o.update(i, now, (*partition).mergeStrays)
	}
	switch {
	case p.isOwned() && !o.isDisplaced(i):
		p.timing.displaced = 0
	case p.isOwned() && p.timing.displaced == 0:
		p.timing.displaced = now
	case !p.isOwned() && !p.isSending() && o.members.Assigned[i] == o.Self:
		o.driveClaim(i, silent, now)
	}
	hasOnlyOldReport := !p.notes.IsEmpty() && !p.notes.IsWaiting()
	if hasOnlyOldReport && now.Sub(p.timing.acknowledged) > reportTime {
		o.update(i, now, func(p *partition, _ buckets) { p.notes.Forget(p.notes.Acknowledged) })
	}
}

// isDisplaced reports whether the ring assigns a partition to another replica.
func (o *Ownership) isDisplaced(i int) bool {
	assigned := o.members.Assigned[i]
	return assigned != o.Self && assigned != 0
}

// isActive reports whether a partition may need a message, now or later.
func (o *Ownership) isActive(i int) bool {
	p := &o.partitions[i]
	switch {
	case p.isOwned():
		return o.isDisplaced(i) || p.room.heir != 0
	case p.handoff.State() != handoff.None:
		return true
	case o.members.Assigned[i] == o.Self:
		return true // it hasn't arrived yet
	}
	return !p.notes.IsEmpty() || p.needsConfirmation()
}

// isDue reports whether a message about a partition must go to a member now.
func (o *Ownership) isDue(i int, to replica.Incarnation, now clock.Instant) bool {
	p := &o.partitions[i]
	if p.isOwned() {
		return o.nextOwner(i, now) == to
	}
	m, isPending := p.handoff.Pending(o.members, to, o.members.Assigned[i])
	switch {
	case isPending && m.Kind == handoff.Claim:
		return o.isTurnForClaim(i, to)
	case isPending:
		return true
	case to != o.custodian(i, now):
		return false
	case p.notes.IsWaiting():
		return true
	}
	return now >= p.timing.ask && p.needsConfirmation()
}

// call sends the messages about some partitions to a member.
func (o *Ownership) call(ctx context.Context, to replica.Incarnation, due []int) {
	defer func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		delete(o.calling, to)
	}()
	batch := newBatch(to)
	// A transfer stops all decisions for its partition until the member answers. So an empty batch
	// first makes sure that it does.
	if slices.ContainsFunc(due, o.Store.Owns) {
		if err := o.send(ctx, to, batch); err != nil {
			return
		}
	}
	for _, i := range due {
		batch = o.appendDue(batch, i, to)
		if len(batch) > maxMoves {
			break
		}
	}
	if err := o.send(ctx, to, batch); err != nil {
		return
	}
	if len(batch) > maxMoves/2 && !o.view.Load().Leaving {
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
	began := o.Now()
	answers, err := o.Call(ctx, to, CallKind, batch)
	if err == nil {
		_, err = o.receiveBatch(to, answers)
	}
	o.mu.Lock()
	if err == nil {
		delete(o.failing, to)
	} else {
		o.failing[to] = cmp.Or(o.failing[to], began)
	}
	o.receivers = receivers{}
	o.mu.Unlock()
	if err != nil {
		o.Log.Debug("a call about partitions failed", "error", err)
	}
	return err
}

// appendDue appends the message about a partition, unless it isn't due any more.
func (o *Ownership) appendDue(batch []byte, i int, to replica.Incarnation) []byte {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := o.Now()
	if !o.isDue(i, to, now) {
		return batch
	}
	if o.partitions[i].isOwned() {
		// This is an update of its own, so that the store stops deciding before the copy is made.
		o.update(i, now, func(p *partition, _ buckets) { p.handoff.Release(o.members, to) })
		o.Redirect(i, to)
	}
	m := message{partition: i, allHadOwners: o.allHadOwners}
	o.update(i, now, func(p *partition, b buckets) {
		var isPending bool
		m.Message, isPending = p.handoff.Pending(o.members, to, o.members.Assigned[i])
		switch {
		case !isPending && to != o.Owner(i):
			p.fillDeposit(&m, b)
		case !isPending:
			o.fillReports(&m, p, now)
		case m.Kind == handoff.Transfer:
			o.fillTransfer(&m, p, b)
		case m.Kind == handoff.Claim:
			m.lineage = p.claimFor()
		}
	})
	return appendMessage(batch, &m, now)
}
