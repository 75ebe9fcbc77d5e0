//go:build !race

package partition

import (
	"fmt"
	"math/bits"
	"slices"
)

// settled returns the state when all messages have arrived and no operation waits.
func (s state) settled() state {
	for i := range replicas {
		if s.replicas[i].role == sending {
			s.transfer(i)
			s.endTransfer(i)
		}
	}
	if i := s.crashed(); i >= 0 {
		s.claim(i)
	}
	if s.replicas[0].role == owner && slices.Contains(running.moves, split) && s.owners() == 2 {
		s.merge(0, 1)
	}
	o := s.owner()
	for x, k := range running.kinds {
		if k != take && s.waits(x) { // these are repeated until the answer arrives
			s.decide(o, x)
			s.phase[x] = answeredYes
		}
	}
	for i := range replicas {
		s.deliverAll(o, i)
	}
	if s.replicas[o].changed {
		s.sendCopy(o)
	}
	for _, c := range s.copies { // the latest comes first
		if c.term > 0 {
			s.receiveCopy(c)
		}
	}
	return s
}

// deliverAll delivers all ledger entries of replica i to owner o.
func (s *state) deliverAll(o, i int) {
	if s.replicas[i].role != other || !rules.reports {
		return
	}
	s.on(i, func(p *partition, _ *modelBuckets) { p.ledger.SealReport() })
	if reports := s.replicas[i].load(i).ledger.Reports; len(reports) > 0 {
		s.deliver(o, i, reports, true)
	}
}

// check returns what is wrong with s, or with the settled state.
func (s state) check() error {
	if err := s.checkAdmitted(); err != nil {
		return err
	}
	t := s.settled()
	return t.checkCharged()
}

// checkAdmitted compares the admissions with the guarantees.
func (s *state) checkAdmitted() error {
	settled := int8(0)
	for x, k := range running.kinds {
		if k == settle && s.admitted>>x&1 == 1 {
			settled++
		}
	}
	over := s.consumed - running.burst - settled
	faults := s.lost | s.uncopied() | s.blind
	if running.silent {
		faults |= s.alone
	}
	if allowed := count8(faults); !slices.Contains(running.moves, split) && over > allowed {
		return fmt.Errorf("%d too many admitted; the faults so far allow %d", over, allowed)
	}
	if bound := running.burst + share + s.ticks; over > bound && len(running.moves) < 2 {
		return fmt.Errorf("%d too many admitted; the bound is %d", over, bound)
	}
	for i := range s.replicas {
		if r := &s.replicas[i]; r.role == other && r.alone > running.burst+settled && !s.gaveBack() {
			return fmt.Errorf("replica %d has admitted %d without the owner", i, r.alone)
		}
	}
	return nil
}

// uncopied returns the charges that the successor of a crashed owner doesn't know.
func (s *state) uncopied() (ids uint8) {
	c := s.crashed()
	if c < 0 {
		return 0
	}
	successor := s.standby(c)
	for x := range operations {
		if s.replicas[c].bucket.counts[x] > 0 && s.replicas[successor].bucket.counts[x] == 0 {
			ids |= 1 << x
		}
	}
	return ids
}

// gaveBack reports whether there was a refund or a reset.
func (s *state) gaveBack() bool {
	for x, k := range running.kinds {
		if (k == refund || k == reset) && s.phase[x] != unasked {
			return true
		}
	}
	return false
}

// checkCharged compares the owner's bucket in a settled state with the admissions.
func (s *state) checkCharged() error {
	if n := s.owners(); n != 1 {
		return fmt.Errorf("there are %d owners", n)
	}
	if slices.Contains(running.moves, split) {
		return nil
	}
	for i, r := range s.replicas {
		if r.role == other && rules.reports && (r.fresh != (entryState{}) || r.written > r.confirmed) {
			return fmt.Errorf("replica %d waits for ever with a report", i)
		}
	}
	o := s.owner()
	b := &s.replicas[o].bucket
	var sum int8
	var missing, doubled uint8
	for x, k := range running.kinds {
		switch c := b.counts[x]; {
		case k == refund:
			sum -= c
		case k == take || k == settle:
			sum += c
			if s.phase[x] == answeredYes && c == 0 && !s.gaveBack() {
				missing |= 1 << x
			}
			if c > 1 {
				doubled |= 1 << x
			}
		}
	}
	standby := &s.replicas[s.standby(o)]
	switch {
	case missing&^s.lost != 0:
		return fmt.Errorf("a charge is lost")
	case doubled&^s.doubtful != 0:
		return fmt.Errorf("a charge is made twice")
	case s.ticks == 0 && b.used != sum:
		return fmt.Errorf("the consumption is %d, and the charges are %d", b.used, sum)
	case slices.Contains(running.kinds, refund) && !slices.Contains(running.moves, crash) && b.used != s.consumed:
		return fmt.Errorf("the consumption is %d, and should be %d after the refund", b.used, s.consumed)
	case b.used > s.consumed+s.ticks+2*count8(s.doubtful) && !s.gaveBack(), // by the owner, the standby and the requester
		b.used < s.consumed-s.ticks*(replicas-1)-count8(s.lost) && !s.gaveBack(): // each reporter leaves out what has come back
		return fmt.Errorf("the consumption is %d, and should be %d", b.used, s.consumed)
	case standby.role == other && (standby.bucket.used < b.used || standby.bucket.used > b.used+s.ticks): // a copy ages on the way
		return fmt.Errorf("the consumption is %d, and %d by the copy", b.used, standby.bucket.used)
	}
	return nil
}

func count8(ids uint8) int8 { return int8(bits.OnesCount8(ids)) }
