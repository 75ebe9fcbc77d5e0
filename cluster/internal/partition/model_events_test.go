//go:build !race

package partition

import (
	"fmt"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
)

// kind is the kind of an operation.
type kind int8

const (
	take   kind = iota
	refund      // of operation 0
	reset
	settle // a cost that is known too late for a denial
)

// move ends an ownership.
type move int8

const (
	leave move = iota
	give       // the partition moves to the standby, and the replica stays
	crash
	split // the owner is cut off, and the others believe that it has crashed
)

// phase is the progress of an operation at the requester.
type phase int8

const (
	unasked phase = iota
	askedOwner
	askedStandby
	answeredYes
	answeredNo
)

// event leads from one state to the next. operation is -1 if the event has none.
type event struct {
	text               string
	replica, operation int8
}

func (e event) String() string {
	if e.operation < 0 {
		return fmt.Sprintf("replica %d %s", e.replica, e.text)
	}
	return fmt.Sprintf("replica %d %s operation %d", e.replica, e.text, e.operation)
}

func at(replica int, text string, operation int) event {
	return event{text, int8(replica), int8(operation)}
}

type visit = func(event, state)

// next visits every state that may follow s.
func (s state) next(visit visit) {
	for x := range running.kinds {
		s.ask(visit, x)
		s.giveUp(visit, x)
		for i := range replicas {
			if s.sent[x]>>i&1 == 1 && (i > 0 || !running.cut) {
				s.arrive(visit, x, i)
			}
			if running.forget && s.replicas[i].role == owner && s.replicas[i].answers[x] != unknown && !s.waits(x) {
				s.forgetAnswer(visit, x, i)
			}
		}
	}
	for i := range replicas {
		if s.replicas[i].role == owner && s.replicas[i].changed {
			t := s
			t.sendCopy(i)
			visit(at(i, "sends a copy", -1), t)
		}
		s.report(visit, i)
		s.move(visit, i)
	}
	for _, c := range s.copies {
		if c.term > 0 {
			t := s
			t.receiveCopy(c)
			visit(at(int(c.to), "receives a copy", -1), t)
		}
	}
	if s.ticks < running.ticks {
		s.tick()
		visit(at(0, "and all others get a token back", -1), s)
	}
}

// ask sends an operation to the owner: the next operation, or one that the current owner hasn't
// got.
func (s state) ask(visit visit, x int) {
	switch {
	case s.waits(x):
	case s.phase[x] != unasked || x > 0 && s.phase[x-1] == unasked || running.kinds[x] != take && s.phase[0] != answeredYes:
		return
	case running.kinds[x] == refund && s.recordedBy != 0: // the model has no refunds by report
		return
	case s.owner() < 0:
		s.phase[x] = askedOwner
		visit(at(replicas-1, "finds no owner for", x), s)
		return
	}
	for i := range replicas {
		if s.replicas[i].role == owner && s.sent[x]>>i&1 == 0 {
			t := s
			t.phase[x] = max(t.phase[x], askedOwner)
			t.sent[x] |= 1 << i
			visit(at(i, "is sent", x), t)
		}
	}
}

// giveUp ends the wait for the owner, or for the standby.
func (s state) giveUp(visit visit, x int) {
	standby := s.standby(s.owner())
	alone := s.replicas[replicas-1].role == other && (running.silent || s.crashed() >= 0 && standby == replicas-1)
	switch {
	case s.phase[x] == askedOwner:
		s.phase[x] = askedStandby
		if standby != replicas-1 {
			s.sent[x] |= 1 << standby
		}
		visit(at(standby, "is sent as the standby", x), s)
	case s.phase[x] == askedStandby && alone && (running.kinds[x] == take || running.kinds[x] == settle):
		s.phase[x] = answeredNo
		known := s.replicas[replicas-1].answers[x]
		if s.decideAlone(replicas-1, x) {
			s.answerYes(x, replicas-1)
		}
		s.replicas[replicas-1].answers[x] = known // no other replica has asked the requester
		visit(at(replicas-1, "decides as the requester", x), s)
	}
}

// answerYes ends an operation. recorded is the replica that admitted it without the owner, or -1.
func (s *state) answerYes(x, recorded int) {
	s.phase[x] = answeredYes
	if x == 0 {
		s.recordedBy = int8(recorded + 1)
	}
}

// arrive delivers an operation. The message stays, because it may arrive again.
func (s state) arrive(visit visit, x, i int) {
	if s.replicas[i].role == owner {
		t := s
		t.answer(visit, x, t.decide(i, x), -1, at(i, "decides as the owner", x))
		return
	}
	if s.replicas[i].role != other || s.phase[x] != askedStandby {
		return
	}
	if o := s.owner(); o >= 0 && s.owners() == 1 {
		t := s
		t.answer(visit, x, t.decide(o, x), -1, at(o, "decides, asked by the standby,", x))
	}
	if running.kinds[x] == take && (running.silent || s.crashed() >= 0) {
		t := s
		t.answer(visit, x, t.decideAlone(i, x), i, at(i, "decides by its copy", x))
	}
}

// answer lets the answer arrive, or be lost.
func (s state) answer(visit visit, x int, yes bool, recorded int, e event) {
	e.text += " (answer lost)"
	visit(e, s)
	if !s.waits(x) {
		return
	}
	s.phase[x] = answeredNo
	if yes {
		s.answerYes(x, recorded)
	}
	e.text = e.text[:len(e.text)-len(" (answer lost)")]
	visit(e, s)
}

// forgetAnswer lets an answer be pushed out by later answers.
func (s state) forgetAnswer(visit visit, x, i int) {
	s.replicas[i].answers[x] = unknown
	s.sent[x] = 0
	for j := range s.replicas {
		if r := &s.replicas[j]; (r.fresh.ids|r.reports[0].ids|r.reports[1].ids)>>x&1 == 1 && s.replicas[i].bucket.counts[x] > 0 {
			s.doubtful |= 1 << x
		}
	}
	visit(at(i, "forgets", x), s)
}

// report writes reports and delivers them. The last acknowledged report may arrive again.
func (s state) report(visit visit, i int) {
	r := &s.replicas[i]
	if r.role != other || !rules.reports {
		return
	}
	reports := r.load(i).ledger.Reports
	waiting := r.written > r.confirmed
	if !waiting && r.fresh != (entryState{}) {
		t := s
		t.on(i, func(p *partition, _ *modelBuckets) { p.ledger.SealReport() })
		visit(at(i, "writes a report", -1), t)
	}
	for o := range replicas {
		if s.replicas[o].role != owner || len(reports) == 0 {
			continue
		}
		t := s
		t.deliver(o, i, reports, false)
		visit(at(i, "has its reports charged, and gets no answer", -1), t)
		if waiting {
			t.deliver(o, i, reports, true)
			visit(at(i, "has its reports charged", -1), t)
		}
	}
}

// move ends the ownership of replica i, or completes the end.
func (s state) move(visit visit, i int) {
	r := &s.replicas[i]
	switch {
	case r.role == owner && i == s.owner() && i < replicas-1 && int(s.moves) < len(running.moves):
		m := running.moves[s.moves]
		s.moves++
		switch m {
		case leave, give:
			successor := s.standby(i)
			s.on(i, func(p *partition, _ *modelBuckets) {
				p.handoff.Release(&replica.View{Self: p.Self}, incarnation(successor))
				p.endOwnership()
			})
			r.role, r.successor, r.stays = sending, int8(successor), m == give
			visit(at(i, "sends the partition away", -1), s)
		case crash:
			s.doubtful |= s.inFlight()
			r.role = gone
			visit(at(i, "crashes", -1), s)
		case split:
			s.own(i+1, func(*partition, *modelBuckets) {})
			s.replicas[i+1].final = 0xff
			visit(at(i+1, "claims, because the owner is cut off", -1), s)
		}
	case r.role == sending:
		successor := int(r.successor)
		s.transfer(i)
		visit(at(successor, "receives the partition", -1), s)
		s.endTransfer(i)
		visit(at(successor, "receives the partition, and the sender hears it", -1), s)
	case i == s.crashed():
		successor := s.standby(i)
		s.claim(i)
		visit(at(successor, "claims", -1), s)
	}
}

// tick lets a token come back everywhere.
func (s *state) tick() {
	s.ticks++
	drop(&s.consumed)
	for i := range s.replicas {
		r := &s.replicas[i]
		drop(&r.bucket.used)
		drop(&r.fresh.owed)
		for j := range r.reports {
			drop(&r.reports[j].owed)
		}
		drop(&r.alone)
	}
}

func drop(d *int8) { *d = max(0, *d-1) }

// prune removes messages without any effect, so that fewer states differ.
func (s *state) prune() {
	if rules.order {
		for i, c := range s.copies {
			r := &s.replicas[c.to]
			if r.role != other || !(position{version: c.term.version(), seq: uint64(c.seq)}).after(position{version: r.term.version(), seq: uint64(r.seq)}) {
				s.copies[i] = sentCopy{}
			}
		}
		if s.copies[0] == (sentCopy{}) {
			s.copies[0], s.copies[1] = s.copies[1], sentCopy{}
		}
	}
	for x := range operations {
		for i := range s.replicas {
			if r := &s.replicas[i]; r.role == gone || !s.waits(x) && r.answers[x] != unknown {
				s.sent[x] &^= 1 << i
			}
		}
	}
}

// waits reports whether the requester still waits for an answer.
func (s *state) waits(x int) bool { return s.phase[x] == askedOwner || s.phase[x] == askedStandby }

// owner returns the first owner, or -1.
func (s *state) owner() int {
	for i := range s.replicas {
		if s.replicas[i].role == owner {
			return i
		}
	}
	return -1
}

func (s *state) owners() (n int) {
	for i := range s.replicas {
		if s.replicas[i].role == owner {
			n++
		}
	}
	return n
}

// crashed returns the replica that crashed as the owner and has no successor yet, or -1.
func (s *state) crashed() int {
	for i := range s.replicas {
		if s.replicas[i].role == gone && s.replicas[i].term > 0 {
			return i
		}
	}
	return -1
}

// standby returns the replica that keeps the copy of replica i's bucket, and is its successor.
func (s *state) standby(i int) int {
	for j := range replicas {
		if j != i && s.replicas[j].role == other {
			return j
		}
	}
	return replicas - 1
}

// inFlight returns the operations without an answer, and those whose report may not be in a
// copy yet.
func (s *state) inFlight() (ids uint8) {
	for x := range operations {
		if s.waits(x) {
			ids |= 1 << x
		}
	}
	for i := range s.replicas {
		r := &s.replicas[i]
		ids |= r.fresh.ids | r.reports[0].ids | r.reports[1].ids | r.reports[2].ids
	}
	return ids
}
