//go:build !race

package handoff

import "github.com/shoal-dev/shoal/cluster/internal/replica"

// rules are the handlers that the model calls, and the few rules that the caller of this
// package keeps. A mutant replaces one of them.
type rules struct {
	receive      func(m *model, p *Partition, v *replica.View, msg Message) (Message, Effect)
	viewChanged  func(p *Partition, v *replica.View)
	startClaim   func(m *model, p *Partition, v *replica.View)
	pending      func(p *Partition, v *replica.View, to, assigned replica.Incarnation) (Message, bool)
	afterSending func(p *Partition, msg Message)
	// mayClaim reports whether a replica should claim the partition.
	mayClaim func(p *Partition, self, assigned replica.Incarnation) bool
	// mayLeave reports whether a leaving replica isn't needed for the partition any more.
	mayLeave func(p *Partition) bool
	// leaveUnknown lets a replica leave before all others know the members that it knows.
	leaveUnknown bool
	// hearDeparted lets messages from departed replicas arrive.
	hearDeparted bool
}

func allRules() rules {
	return rules{
		receive:      func(_ *model, p *Partition, v *replica.View, msg Message) (Message, Effect) { return p.Receive(v, msg) },
		viewChanged:  (*Partition).ViewChanged,
		startClaim:   func(_ *model, p *Partition, v *replica.View) { p.StartClaim(v) },
		pending:      (*Partition).Pending,
		afterSending: func(*Partition, Message) {},
		mayClaim:     func(_ *Partition, self, assigned replica.Incarnation) bool { return assigned == self },
		mayLeave:     func(p *Partition) bool { return p.State() == None },
	}
}

// model is a scenario under one assignment.
type model struct {
	*scenario
	rules
	assignment assignment

	views *[replicas][2][1 << replicas][1 << replicas]*replica.View // see view
	// Memory for load.
	partition Partition
	accepted  [replicas + 1]transfer
	claim     claim
	consented [replicas + 1]replica.Incarnation
}

// assignment stands for the ring: the owner of each set of replica names. The model tries
// every deterministic function.
type assignment [8]uint8

// assignments returns all functions. The owner is in its set, which leaves 2³·3 functions.
func assignments() []assignment {
	var all []assignment
	for i := range 24 {
		t := assignment{1: 0, 2: 1, 4: 2}
		t[3], t[5], t[6] = uint8(i&1), uint8(i>>1&1)*2, 1+uint8(i>>2&1)
		t[7] = uint8(i / 8)
		all = append(all, t)
	}
	return all
}

// assigned returns the owner that r's ring names, 0 for none.
func (m *model) assigned(r *process) replica.Incarnation { return m.assignedOf(r.members &^ r.leaving) }

func (m *model) assignedOf(ring set) replica.Incarnation {
	names := set(0)
	for i := replica.Incarnation(1); i <= replicas; i++ {
		if has(ring, i) {
			names |= 1 << m.nameOf(i)
		}
	}
	if names == 0 {
		return 0
	}
	for i := replica.Incarnation(replicas); i > 0; i-- {
		if has(ring, i) && m.nameOf(i) == m.assignment[names] {
			return i
		}
	}
	panic("the assignment names no replica")
}

// nameOf returns the stable name of an incarnation.
func (s *scenario) nameOf(i replica.Incarnation) uint8 {
	if i == replicaD {
		return uint8(s.restarted - 1)
	}
	return uint8(i - 1)
}

// view returns the View of r, which is replica i. The hash of a view is its members.
func (m *model) view(i replica.Incarnation, r *process) *replica.View {
	at := &m.views[i-1][r.leaving>>(i-1)&1][r.members][r.departed]
	if *at != nil {
		return *at
	}
	v := &replica.View{Self: i, Leaving: has(r.leaving, i), Hash: uint64(r.members), Departed: map[replica.Incarnation]bool{}}
	for member := replica.Incarnation(1); member <= replicas; member++ {
		v.Departed[member] = has(r.departed, member)
		if has(r.members, member) {
			v.Members = append(v.Members, member)
		}
	}
	*at = v
	return v
}

// load makes a Partition of r. The Partition is valid until the next load.
func (m *model) load(r *process) *Partition {
	p := &m.partition
	*p = Partition{state: r.state, version: r.version.version(), fence: r.fence.version(), lastForgotten: r.dropped.version(),
		sent: r.sent.version(), receiver: replica.Incarnation(r.receiver), accepted: m.accepted[:0]}
	for i, v := range r.accepted {
		if v != 0 {
			p.accepted = append(p.accepted, transfer{replica.Incarnation(i + 1), v.version()})
		}
	}
	if r.claim != 0 {
		m.claim = claim{version: r.claim.version(), consented: m.consented[:0]}
		for i := replica.Incarnation(1); i <= replicas; i++ {
			if has(r.consented, i) {
				m.claim.consented = append(m.claim.consented, i)
			}
		}
		p.claim = &m.claim
	}
	return p
}

// save is the reverse of load. Fields without a meaning in the current state are zero.
func (r *process) save(p *Partition) {
	r.state, r.version, r.sent, r.receiver = p.state, stampOf(p.version), 0, 0
	r.fence, r.dropped = stampOf(p.fence), stampOf(p.lastForgotten)
	if p.state == Sending || p.state == Uncertain {
		r.sent = stampOf(p.sent)
	}
	if p.state == Sending {
		r.receiver = uint8(p.receiver)
	}
	r.accepted = [replicas]stamp{}
	for _, t := range p.accepted {
		r.accepted[t.from-1] = stampOf(t.version)
	}
	r.claim, r.consented = 0, 0
	if p.claim != nil {
		r.claim = stampOf(p.claim.version)
		for _, i := range p.claim.consented {
			r.consented |= only(i)
		}
	}
}

// receive delivers p and returns the answer, of kind 0 if there is none.
func (m *model) receive(c *cluster, p packet) packet {
	i := replica.Incarnation(p.to)
	r := c.at(i)
	if r.life != alive || !m.hearDeparted && has(r.departed, p.from) {
		return packet{}
	}
	part := m.load(r)
	answer, effect := m.rules.receive(m, part, m.view(i, r), p.message())
	r.save(part)
	switch {
	case effect == Replace:
		r.charges = p.charges
	case effect == Merge, p.kind == Consent && r.state != Sending:
		r.charges |= p.charges // a claimant takes the latest of all copies, which has the most charges
	}
	if answer.Kind == 0 {
		return packet{}
	}
	return pack(answer, r.charges)
}

// pendingPacket returns what i must send to another replica now.
func (m *model) pendingPacket(c *cluster, i, to replica.Incarnation) (packet, bool) {
	r := c.at(i)
	if i == to || !has(r.members, to) {
		return packet{}, false
	}
	mayOwn := m.assigned(r)
	if isDisplaced := mayOwn != i && mayOwn != 0; isDisplaced { // package partition also asks the last known owner, which may be anyone
		mayOwn = to
	}
	msg, due := m.pending(m.load(r), m.view(i, r), to, mayOwn)
	if !due {
		return packet{}, false
	}
	return pack(msg, r.charges), true
}

func (m *model) sent(r *process, p packet) {
	part := m.load(r)
	m.afterSending(part, p.message())
	r.save(part)
}

func (m *model) canRelease(r *process, i replica.Incarnation) bool {
	assigned := m.assigned(r)
	return r.state == Owned && assigned != i && assigned != 0
}

func (m *model) canClaim(r *process, i replica.Incarnation) bool {
	return (r.state == None || r.state == Uncertain) && r.claim == 0 && !has(r.leaving, i) && m.mayClaim(m.load(r), i, m.assigned(r))
}

func (m *model) release(r *process, i, to replica.Incarnation) {
	part := m.load(r)
	part.Release(m.view(i, r), to)
	r.save(part)
}

func (m *model) claimFor(r *process, i replica.Incarnation) {
	part := m.load(r)
	m.startClaim(m, part, m.view(i, r))
	r.save(part)
}

// canExit is the rule for the end of a leaving replica. The replica exits when it is needed
// for no partition and all members know the members that it knows, or if all members leave.
func (m *model) canExit(c *cluster, i replica.Incarnation) bool {
	r := c.at(i)
	switch {
	case r.life != alive || !has(r.leaving, i):
		return false
	case r.members == r.leaving:
		return true
	case !m.mayLeave(m.load(r)):
		return false
	case m.leaveUnknown:
		return true
	}
	for other := replica.Incarnation(1); other <= replicas; other++ {
		if o := c.at(other); has(r.members, other) && o.life == alive && r.members&^o.known() != 0 {
			return false
		}
	}
	return true
}

func (m *model) changeView(c *cluster, i replica.Incarnation) {
	r := c.at(i)
	part := m.load(r)
	m.viewChanged(part, m.view(i, r))
	r.save(part)
}
