package slots

import (
	"slices"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
)

// retry is the first pause before callers ask again if nobody has decided, for example while the
// ownership moves. Later pauses are an eighth of the time since the first call.
const retry = 2 * time.Millisecond

// tell tells the owner the numbers of running and waiting requests. If wants is true, the caller asks
// for a slot at once. t.mu is held.
func (t *Table) tell(k *key, wants bool) *caller {
	c := &caller{wants: wants, asked: t.Now(), done: make(chan struct{})}
	k.callers = append(k.callers, c)
	t.ask(k)
	return c
}

// ask asks the owner of a key on behalf of all callers. While a call is under way, the callers
// wait for the next call. t.mu is held.
func (t *Table) ask(k *key) {
	if k.question.Number != 0 {
		return
	}
	p, now := k.digest.Partition(), t.Now()
	t.prepare(k, now)
	if t.Owned(p) {
		t.settle(k, t.decide(k, k.question, now))
		return
	}
	t.Go("slots", func() { t.send(t.Owner(p), []*key{k}) })
}

// prepare makes the usage for the next call about a key. t.mu is held.
func (t *Table) prepare(k *key, now int64) {
	k.asking = slices.DeleteFunc(k.callers, func(c *caller) bool {
		return c.wants && c.gone || !c.wants && now-c.asked > int64(renewal) // renewals repeat the numbers
	})
	k.callers = nil
	u := t.usage(k, now)
	for _, c := range k.asking {
		if c.wants {
			u.Wanted++
			k.expire = u.Expire
		}
	}
	k.question = u
}

// usage returns the present usage of a key by this replica. All answers to earlier usages become
// void. t.mu is held.
func (t *Table) usage(k *key, now int64) usage {
	t.number++
	k.number, k.granted = t.number, 0
	u := usage{Digest: k.digest, Replica: t.Self, Number: t.number, Running: k.running, Expire: now + int64(term)}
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
		usages[i] = k.question.shift(-now)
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
		t.settle(k, answers[i])
		t.mu.Unlock()
	}
}

// settle ends a call about a key. If nobody has decided, the callers ask again after a pause.
// t.mu is held.
func (t *Table) settle(k *key, a answer) {
	asked, callers := k.question, k.asking
	k.question, k.asking = usage{}, nil
	if !a.Decided || k.number != asked.Number {
		k.callers = append(callers, k.callers...)
		if len(k.callers) > 0 {
			pause := max(retry, time.Duration(t.Now()-k.callers[0].asked)/8)
			t.Go("slots", func() { t.askLater(k, pause) })
		}
		return
	}
	if asked.Running+asked.Waiting+a.Granted == 0 {
		k.expire = 0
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
func (t *Table) accept(k *key, a answer, callers []*caller, now int64) (left int64) {
	left = a.Granted - k.granted
	k.granted = max(k.granted, a.Granted)
	grant := func(c *caller) bool {
		c.granted = left > 0 && c.wants && !c.gone && c.asked <= now+a.Before
		if c.granted {
			k.running++
			left--
		}
		return c.granted
	}
	k.queue = slices.DeleteFunc(k.queue, func(c *caller) bool {
		if grant(c) {
			close(c.done)
		}
		return c.granted
	})
	for _, c := range callers {
		grant(c)
	}
	return left
}

// acceptLater accepts slots that the owner has granted some time after the last usage, and returns
// the next usage. While a call is under way, acceptLater returns none: with another usage, the answer
// to the call would become void.
func (t *Table) acceptLater(a answer) []usage {
	t.mu.Lock()
	defer t.mu.Unlock()
	k := t.keys[a.Digest.Partition()][a.Digest]
	if k == nil || k.number != a.Number {
		return nil
	}
	now := t.Now()
	t.accept(k, a, nil, now)
	if k.question.Number != 0 {
		return nil
	}
	return []usage{t.usage(k, now).shift(-now)}
}
