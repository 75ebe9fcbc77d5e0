package slots

import (
	"slices"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/clock"
)

// retryBackoff returns the pause before a message is sent again, for example while the ownership
// moves: an eighth of the time since the first try.
func (t *Table) retryBackoff(firstTry clock.Instant) time.Duration {
	return max(2*time.Millisecond, t.Now().Sub(firstTry)/8)
}

// syncUsage tells the owner the numbers of running and waiting requests. If wantsSlot is true, the caller
// asks for a slot at once. t.mu is held.
func (t *Table) syncUsage(k *key, wantsSlot bool) *caller {
	c := &caller{wantsSlot: wantsSlot, asked: t.Now(), done: make(chan struct{})}
	k.callers = append(k.callers, c)
	t.ask(k)
	return c
}

// ask asks the owner of a key on behalf of all callers. While a call is under way, the callers
// wait for the next call. t.mu is held.
func (t *Table) ask(k *key) {
	if k.isAsking() {
		return
	}
	p, now := k.digest.Partition(), t.Now()
	t.prepare(k, now)
	if t.decides(p) {
		t.endCall(k, t.decide(k, k.inFlight, now))
		return
	}
	t.Go("slots", func() { t.send(t.Owner(p), []*key{k}) })
}

// prepare makes the usage for the next call about a key. t.mu is held.
func (t *Table) prepare(k *key, now clock.Instant) {
	k.asking = slices.DeleteFunc(k.callers, func(c *caller) bool { return c.isObsolete(now) })
	k.callers = nil
	u := t.usage(k, now)
	for _, c := range k.asking {
		if c.wantsSlot {
			u.Wanted++
			k.expire = u.Expire
		}
	}
	k.inFlight = u
}

// usage returns the present usage of a key by this replica. All answers to earlier usages become
// void. t.mu is held.
func (t *Table) usage(k *key, now clock.Instant) usage {
	t.number++
	k.number, k.granted = t.number, 0
	u := usage{Digest: k.digest, Replica: t.Self, Number: t.number, Running: k.running, Expire: now.Add(lifetime + t.Lag.Grace())}
	if len(k.queue) > 0 {
		first := k.queue[0]
		k.limit, u.Waiting, u.Since = first.limit(), int64(len(k.queue)), first.asked
	}
	u.Limit = k.limit
	if u.Running+u.Waiting > 0 {
		k.expire = u.Expire
	}
	return u
}

// send sends the prepared usages of some keys in one call.
func (t *Table) send(to replica.Incarnation, keys []*key) {
	now := t.Now()
	usages := make([]usage, len(keys))
	for i, k := range keys {
		usages[i] = k.inFlight.sentAt(now)
	}
	payload, err := t.Call(to, UsageKind, appendUsages(nil, usages...))
	answers, _ := decodeAnswers(payload)
	if err != nil || len(answers) != len(keys) {
		answers = make([]answer, len(keys))
	}
	for i, k := range keys {
		if err == nil && !answers[i].Decided {
			t.Redirect(k.digest.Partition(), answers[i].Owner)
		}
		t.mu.Lock()
		t.endCall(k, answers[i])
		t.mu.Unlock()
	}
}

// endCall ends a call about a key. If nobody has decided, the callers ask again after a pause.
// t.mu is held.
func (t *Table) endCall(k *key, a answer) {
	asked, callers := k.inFlight, k.asking
	k.inFlight, k.asking = usage{}, nil
	// After a later usage, a new owner may count on that one, which lacks the slots of this answer.
	isVoid := k.number != asked.Number
	if !a.Decided || isVoid {
		k.callers = append(callers, k.callers...)
		if len(k.callers) > 0 {
			pause := t.retryBackoff(k.callers[0].asked)
			t.Go("slots", func() { t.askLater(k, pause) })
		}
		return
	}
	if asked.Running+asked.Waiting+a.Granted == 0 {
		k.expire = 0 // the owner knows that nothing runs or waits here
	}
	left := t.accept(k, a, callers, t.Now())
	for _, c := range callers {
		c.answered, c.remaining = true, a.Free
		close(c.done)
	}
	// Slots are left over after a caller has gone. The next call gives them back.
	if left > 0 || len(k.callers) > 0 {
		t.ask(k)
	}
}

func (t *Table) askLater(k *key, pause time.Duration) {
	time.Sleep(pause)
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(k.callers) > 0 {
		t.ask(k)
	}
}

// accept gives the granted slots to the queue, and then to callers. The result is the number of
// slots without a caller. t.mu is held.
func (t *Table) accept(k *key, a answer, callers []*caller, now clock.Instant) (left int64) {
	left = a.Granted - k.granted // a second answer to a usage includes the slots of the first
	k.granted = max(k.granted, a.Granted)
	lastInTurn := now.Add(a.Before) // later callers come after a caller of another replica

	for left > 0 && len(k.queue) > 0 && k.queue[0].asked <= lastInTurn {
		first := k.queue[0]
		k.queue = slices.Delete(k.queue, 0, 1)
		k.start(first)
		first.remaining = a.Free
		close(first.done)
		left--
	}
	for _, c := range callers {
		isWaiting := c.wantsSlot && !c.gone
		if left > 0 && isWaiting && c.asked <= lastInTurn {
			k.start(c)
			left--
		}
	}
	return left
}

// start gives a slot to a caller.
func (k *key) start(c *caller) {
	c.granted = true
	k.running++
}

// acceptLater accepts slots that the owner has granted some time after the last usage. It returns
// the next usage, or none if that travels in a call of this replica.
func (t *Table) acceptLater(a answer) []usage {
	t.mu.Lock()
	defer t.mu.Unlock()
	k := t.keys[a.Digest.Partition()][a.Digest]
	if k == nil {
		return nil
	}
	now := t.Now()
	unused := a.Granted
	if k.number == a.Number {
		unused = t.accept(k, a, nil, now)
	}
	switch {
	case unused > 0:
		// Others may wait for these slots. The sender may have handed the key over by the time of
		// our reply, so give them back by a call, which is repeated until an owner has heard it.
		t.syncUsage(k, false)
		return nil
	case k.isAsking(): // with another usage, the answer to that call would become void
		return nil
	}
	return []usage{t.usage(k, now).sentAt(now)}
}
