package store

import (
	"math"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/internal/limit"
)

// Decide decides a request and writes the answer to v. Decide does nothing and returns false
// if the store doesn't own the key's partition.
func (s *Store) Decide(r *Request, now int64, v *Verdict) bool {
	partition := r.Digest.Partition()
	sh := s.shard(partition)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if !s.Owns(partition) { // under the lock, or the charge could follow Disown and miss the transfer
		return false
	}
	s.decide(sh, r, now, v)
	return true
}

// DecideCopy decides a request like Decide, but without ownership. So the answer depends on the
// copy of the partition that this store has.
func (s *Store) DecideCopy(r *Request, now int64, v *Verdict) {
	sh := s.shard(r.Digest.Partition())
	sh.mu.Lock()
	defer sh.mu.Unlock()
	s.decide(sh, r, now, v)
}

// decide decides a request for a key in the shard.
func (s *Store) decide(sh *shard, r *Request, asked int64, v *Verdict) {
	now := sh.advance(asked)
	blocked := s.blocked(sh, r.Digest, now)
	if blocked > 0 && (r.Op == Take || r.Op == Peek) {
		*v = Verdict{RetryAfter: blocked, ResetAfter: blocked, Late: now - asked}
		return
	}
	s.decideAll(sh, r, now, v)
	v.Delay, v.Late = v.Delay+blocked, now-asked
}

// decideAll reads the key's buckets, computes the next states, and writes either all limits or
// all penalties or nothing.
func (s *Store) decideAll(sh *shard, r *Request, now int64, v *Verdict) {
	t := s.Time(now)
	limits := len(r.Rule.Parts) - r.Rule.Penalties
	buckets := s.read(make([]bucket, 0, 4), sh, r.Rule, r.Digest, t)
	from, to := 0, limits // the range of the buckets to write
	*v = Verdict{Allowed: true}
	switch r.Op {
	case Take, Peek:
		from, to = take(r, buckets, t, v)
	case Settle:
		v.Charged = r.Tokens - r.Receipt.Tokens
		if v.Charged < 0 && !r.Receipt.Degraded && now-r.Receipt.Age < sh.refundFrom[r.Digest.Partition()/shardCount] {
			v.Charged = 0 // see Own
		}
		for i := range limits {
			buckets[i].settle(&r.Rule.Parts[i], v.Charged, r.Receipt, t)
		}
	case Block:
		to = 0
		v.Allowed = s.block(sh, r.Digest, now, r.MaxWait)
	case Reset:
		to = len(buckets) // with the penalties; the next state is the zero State, a full bucket
		s.block(sh, r.Digest, now, 0)
	}
	v.describe(r.Rule, buckets, t)
	if r.Op == Settle || r.MaxWait > 0 && v.Delay > 0 {
		sh.countDebt(r.Rule.Parts[:limits], buckets, t)
	}
	if r.Op != Peek {
		s.write(sh, r.Rule.Parts[from:to], buckets[from:to], now)
	}
}

// take charges the tokens to all limits. If a limit lacks the tokens, take denies the request and
// charges one token to all penalties. The result is the range of the charged buckets.
func take(r *Request, buckets []bucket, t limit.Time, v *Verdict) (from, to int) {
	rule, n, delay := r.Rule, r.Tokens, int64(0)
	limits := len(buckets) - rule.Penalties
	if r.AtMost {
		n = min(n, max(1, available(rule.Parts[:limits], buckets, t)))
	}
	for i := range limits {
		b, part := &buckets[i], &rule.Parts[i]
		wait := b.take(part, n, t)
		if part.Spec.Kind == limit.LeakyBucket {
			delay = max(delay, b.state.FullAt-t.Now)
		}
		if 0 < wait && wait <= int64(r.MaxWait) && hasTurns(rule.Parts[:limits], part) {
			b.next = part.Charge(b.state, n, t)
			delay, wait = max(delay, wait), 0
		}
		v.deny(i, wait)
	}
	isPenalty := false
	for i := limits; i < len(buckets); i++ {
		wait := buckets[i].take(&rule.Parts[i], 1, t)
		v.deny(i, wait)
		isPenalty = isPenalty || wait > 0
	}
	if v.Allowed {
		v.Delay = time.Duration(delay)
	}
	switch {
	case n == 0 || isPenalty: // denials by a penalty cost nothing, so the penalty ends
		return 0, 0
	case !v.Allowed && (r.MaxWait > 0 || rule.Yields): // penalties are for callers who don't wait
		return 0, 0
	case v.Allowed && r.Op == Take:
		v.Charged = n
		return 0, limits
	case v.Allowed:
		return 0, limits
	}
	for i := limits; i < len(buckets); i++ { // without a further token the penalty begins
		_, wait := rule.Parts[i].Take(buckets[i].next, 1, t)
		v.deny(i, wait)
	}
	return limits, len(buckets)
}

// hasTurns reports whether requests can have turns under a limit that lacks tokens. At the beginning of a
// window, Count requests have their turns together, and these may be too many for another limit.
func hasTurns(limits []limit.Part, part *limit.Part) bool {
	return part.CanOwe() && (part.IsSteady() || !slices.ContainsFunc(limits, func(other limit.Part) bool {
		return other.Spec.Burst < part.Spec.Count
	}))
}

// available returns the number of tokens that a request can take from every limit.
func available(parts []limit.Part, buckets []bucket, t limit.Time) int64 {
	least := int64(math.MaxInt64)
	for i := range parts {
		remaining, _ := parts[i].Left(buckets[i].state, t)
		least = min(least, remaining-parts[i].Kept)
	}
	return least
}

func (b *bucket) take(part *limit.Part, n int64, t limit.Time) (wait int64) {
	b.next, wait = part.Take(b.state, n, t)
	return wait
}

// settle charges n tokens, or refunds a negative number of tokens.
func (b *bucket) settle(part *limit.Part, n int64, r limit.Receipt, t limit.Time) {
	if n < 0 {
		b.next = part.Refund(b.state, -n, r, t)
	} else {
		b.next = part.Charge(b.state, n, t)
	}
}

// deny denies the request if part i of the rule needs the time wait. The longest time counts.
func (v *Verdict) deny(i int, wait int64) {
	if time.Duration(wait) > v.RetryAfter {
		v.Allowed, v.Limit, v.RetryAfter = false, uint8(i), time.Duration(wait)
	}
}

// describe sets the other fields of v. An allowed request shows the limit with the fewest tokens.
func (v *Verdict) describe(rule *limit.Rule, buckets []bucket, t limit.Time) {
	if !v.Allowed {
		remaining, reset := rule.Parts[v.Limit].Left(buckets[v.Limit].next, t)
		v.Remaining, v.ResetAfter = remaining, time.Duration(reset)
		return
	}
	for i := range len(buckets) - rule.Penalties {
		part := &rule.Parts[i]
		remaining, reset := part.Left(buckets[i].next, t)
		if i == 0 || remaining < v.Remaining || remaining == v.Remaining && time.Duration(reset) > v.ResetAfter {
			v.Limit, v.Remaining, v.ResetAfter = uint8(i), remaining, time.Duration(reset)
		}
	}
}

// ChargeUpTo charges tokens that another replica has admitted. The consumption under a limit
// rises to at most maxBursts times the burst. charged is tokens without the excess; Stats counts
// the excess as forgiven. The key is in the next Changes, even if charged is 0. ChargeUpTo works
// without ownership.
//
// alone is nil, or has a bucket with only these charges for each limit. A full bucket here would
// have got the same tokens back since the charges, and is charged only the rest.
func (s *Store) ChargeUpTo(rule *limit.Rule, d Digest, tokens int64, alone []limit.State, maxBursts, now int64) (charged int64) {
	sh := s.shard(d.Partition())
	sh.mu.Lock()
	defer sh.mu.Unlock()
	t := s.Time(now)
	buckets := s.read(make([]bucket, 0, 4), sh, rule, d, t)
	buckets = buckets[:len(buckets)-rule.Penalties]
	charged = tokens
	for i := range buckets {
		b, part, owed := &buckets[i], &rule.Parts[i], tokens
		if alone != nil && b.state.IsFull(now) {
			owed = min(tokens, part.Used(alone[i], t))
		}
		used, most := part.Used(b.state, t), maxBursts*min(part.Spec.Burst, math.MaxInt64/maxBursts)
		b.next = part.Charge(b.state, min(owed, max(0, most-used)), t)
		charged = min(charged, tokens-owed+part.Used(b.next, t)-used)
	}
	sh.countDebt(rule.Parts, buckets, t)
	s.write(sh, rule.Parts, buckets, now)
	sh.counts.forgiven += tokens - charged
	return charged
}
