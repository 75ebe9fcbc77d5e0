package slots

import (
	"slices"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/lag"
)

// HandleCall handles a payload that another replica sent with Config.Call, and returns the reply.
func (t *Table) HandleCall(from replica.Incarnation, kind uint8, payload []byte, now clock.Instant) ([]byte, error) {
	if kind == CensusKind {
		return t.answerCensus(payload, now)
	}
	if kind == AnswerKind {
		answers, err := decodeAnswers(payload)
		var usages []usage
		for _, a := range answers {
			usages = append(usages, t.acceptPushedGrants(a)...)
		}
		return appendUsages(nil, usages...), err
	}
	usages, err := decodeUsages(payload)
	answers := make([]answer, len(usages))
	for i, u := range usages {
		answers[i] = t.handleUsage(from, u, now)
		if !answers[i].Decided {
			answers[i].Owner = t.Owner(u.Digest.Partition())
		}
	}
	return appendAnswers(nil, answers...), err
}

// handleCounts records another replica's slot counts and returns the answer. The answer is
// undecided if this replica can't grant the partition's slots, or holds newer counts from the
// sender.
func (t *Table) handleUsage(from replica.Incarnation, u usage, now clock.Instant) answer {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.census.pending[u.Digest.Partition()] > 0 {
		// Restart the TTL of the sender's stored counts. With a long Config.Timeout, the counts
		// collected by a census would otherwise expire before the census ends.
		t.getOrAddKey(u.Digest).extendUsage(from, now)
	}
	if !t.canGrant(u.Digest.Partition()) {
		return answer{}
	}
	u = u.receivedAt(now)
	// Extend the TTL if either replica is starved: the next renewal will be late, and the requests
	// keep running meanwhile.
	asked := min(u.Expire.Sub(now), usageTTL+lag.MaxTimeout)
	u.Replica, u.Granted, u.Expire = from, 0, now.Add(max(asked, usageTTL)+t.Lag.Grace())
	return t.decide(t.getOrAddKey(u.Digest), u, now)
}

// restartTTL postpones the expiry of a replica's stored counts, if there are any.
func (k *key) extendUsage(id replica.Incarnation, now clock.Instant) {
	if i := k.indexOf(id); i >= 0 {
		k.usages[i].Expire = now.Add(usageTTL)
	}
}

// recordAndGrant records a replica's counts and grants the free slots: first to the queued callers
// of all replicas, then to that replica's callers that don't queue (Wanted). t.mu is held.
func (t *Table) decide(k *key, u usage, now clock.Instant) answer {
	if i := k.indexOf(u.Replica); i >= 0 && k.usages[i].Number == u.Number {
		return k.answerTo(u.Replica, now) // a duplicate call: repeat the lost answer
	}
	if !k.recordUsage(u) {
		return answer{}
	}
	t.grantToWaiters(k, u.Replica, now)
	granted := max(0, min(u.Wanted, k.answerTo(u.Replica, now).Free))
	i := k.indexOf(u.Replica)
	k.usages[i].Running += granted
	k.usages[i].Granted += granted
	return k.answerTo(u.Replica, now)
}

// grantToWaiters grants free slots to the queued callers of all replicas, in order of arrival.
// asker is the replica whose call is being answered, or 0. t.mu is held.
func (t *Table) grantToWaiters(k *key, asker replica.Incarnation, now clock.Instant) {
	for {
		if asker != t.Self {
			k.recordUsage(t.newUsage(k, now))
		}
		k.usages = slices.DeleteFunc(k.usages, func(u usage) bool { return u.Expire <= now })
		u := k.firstInLine()
		if u == nil {
			return
		}
		granted := min(u.Waiting, u.Limit-k.runningEverywhere())
		if granted <= 0 {
			return
		}
		u.Running += granted
		u.Granted += granted
		u.Waiting -= granted
		switch id := u.Replica; id {
		case asker: // the answer to the asker's call will carry the slots
		case t.Self:
			t.acceptGrants(k, k.answerTo(t.Self, now), nil, now)
		default:
			t.Go("slots", func() { t.pushGrants(k, id) })
		}
	}
}

// firstInLine returns the counts of the replica whose caller has waited longest, or nil.
func (k *key) firstInLine() (first *usage) {
	for i := range k.usages {
		u := &k.usages[i]
		if u.Waiting <= 0 {
			continue
		}
		if first == nil || u.Since < first.Since {
			first = u
		}
	}
	return first
}

func (k *key) runningEverywhere() (running int64) {
	for _, u := range k.usages {
		running += u.Running
	}
	return running
}

// answerTo builds the answer to the latest counts that replica id sent.
func (k *key) answerTo(id replica.Incarnation, now clock.Instant) answer {
	a := answer{Decided: true, Digest: k.digest}
	for _, u := range k.usages {
		a.Free -= u.Running
		switch {
		case u.Replica == id:
			a.Number, a.Granted = u.Number, u.Granted
			a.Free += u.Limit
		case u.Waiting > 0:
			a.Before = min(a.Before, u.Since.Sub(now))
		}
	}
	a.Free = max(0, a.Free)
	return a
}

// pushGrants sends another replica the slots granted to its queued callers. That replica replies
// with its updated counts, and pushGrants repeats as long as it can grant more slots.
func (t *Table) pushGrants(k *key, to replica.Incarnation) {
	t.mu.Lock()
	a := k.answerTo(to, t.Now())
	t.mu.Unlock()
	for a.Granted > 0 {
		next := t.deliver(to, a)
		if len(next) == 0 {
			return
		}
		a = t.handleUsage(to, next[0], t.Now())
	}
}

// deliver sends an answer, retrying until it arrives, and returns the reply. Retries are needed
// because an owner that has just joined may not know the receiver yet, which would leave the slot
// idle. deliver gives up after renewalInterval, because the receiver's next renewal makes the owner
// grant the slot again.
func (t *Table) deliver(to replica.Incarnation, a answer) []usage {
	began := t.Now()
	for t.Now().Sub(began) < renewalInterval && !t.hasStopped() {
		payload, err := t.Call(to, AnswerKind, appendAnswers(nil, a))
		if err == nil {
			next, _ := decodeUsages(payload)
			return next
		}
		time.Sleep(t.retryBackoff(began))
	}
	return nil
}

// indexOf returns the index of a replica's counts in k.counts, or -1.
func (k *key) indexOf(id replica.Incarnation) int {
	return slices.IndexFunc(k.usages, func(u usage) bool { return u.Replica == id })
}

// recordCounts stores the latest counts of a replica. It returns false if the same or newer counts
// are already stored.
func (k *key) recordUsage(u usage) bool {
	switch i := k.indexOf(u.Replica); {
	case i < 0:
		k.usages = append(k.usages, u)
	case k.usages[i].Number >= u.Number:
		return false
	default:
		k.usages[i] = u
	}
	return true
}

// Append appends all known slot counts of a partition to b. The next owner needs this list from the
// previous owner or, after a crash, from all replicas. The previous owner must call it after
// Config.Owned has become false, so that the list includes every granted slot.
func (t *Table) Append(b []byte, partition int, now clock.Instant) []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, k := range t.keys[partition] {
		k.recordUsage(t.newUsage(k, now))
		for _, u := range k.usages {
			b = appendUsages(b, u.sentAt(now))
		}
	}
	if t.census.pending[partition] > 0 {
		b = appendUncounted(b, t.census.replicas)
	}
	return b
}

// Merge adds the counts that Append encoded on another replica. Call it before Config.Owned becomes
// true. It skips unreadable counts, and reports them in an unreadable.Items error.
func (t *Table) Merge(partition int, b []byte, now clock.Instant) error {
	uncounted, err := t.mergeUsages(b, now)
	if len(uncounted) > 0 {
		t.StartCensus(partition, uncounted)
	}
	return err
}

// mergeUsages records the counts encoded in b, which may span several partitions. It returns the
// replicas whose counts may be missing because the sender's census was unfinished.
func (t *Table) mergeUsages(b []byte, now clock.Instant) (uncounted []replica.Incarnation, _ error) {
	list, uncounted, err := decodeReadableUsages(b)
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, u := range list {
		if u.Replica != t.Self {
			t.getOrAddKey(u.Digest).recordUsage(u.receivedAt(now))
		}
	}
	return uncounted, err
}
