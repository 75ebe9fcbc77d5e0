//go:build !race

package handoff

import (
	"fmt"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
)

// step is one transition of the cluster, for traces. Only few steps are printed, so only String
// formats the packets.
type step struct {
	text   string
	packet packet // sent or received
	answer packet
	lost   packet // removed, to make room for another packet
}

func (s step) String() string {
	text := s.text
	if s.packet.kind != 0 {
		text += ": " + s.packet.String()
	}
	if s.answer.kind != 0 {
		text += ", answer: " + s.answer.kind.name()
	}
	if s.lost.kind != 0 {
		text += fmt.Sprintf(" (lost: %v)", s.lost)
	}
	return text
}

// expand calls visit with every cluster that can follow from c. The clusters are valid until
// visit returns.
//
// A message may be lost, delayed and repeated without bound, so a delivered packet stays.
// A packet is lost only to make room for another: whatever can happen without a packet can
// happen with the packet, too.
func (m *model) expand(c *cluster, visit func(step, *cluster)) {
	for i, e := range m.events {
		if c.happened>>i&1 == 0 {
			m.expandEvent(c, i, e, visit)
		}
	}
	for i := replica.Incarnation(1); i <= replicas; i++ {
		if c.at(i).life == alive {
			m.expandReplica(c, i, visit)
			m.expandNews(c, i, visit)
			m.expandSending(c, i, visit)
		}
	}
	for _, p := range c.flying[:c.count()] {
		next := *c
		answer := m.receive(&next, p)
		s := step{text: "received", packet: p}
		if answer.kind != 0 && !m.isUseless(&next, answer) {
			s.answer = answer
			m.send(&next, answer, s, visit)
		}
		if next != *c {
			m.sweep(&next)
			visit(s, &next)
		}
	}
}

func (m *model) expandEvent(c *cluster, i int, e event, visit func(step, *cluster)) {
	for seed := replica.Incarnation(1); seed <= replicas; seed++ {
		if e.kind == joins && e.other != 0 && seed != e.other {
			continue
		}
		next := *c
		if m.happen(&next, e, seed) {
			next.happened |= 1 << i
			m.sweep(&next)
			visit(step{text: e.String()}, &next)
		}
		if e.kind != joins {
			return
		}
	}
}

// expandReplica visits what replica i can do by itself.
func (m *model) expandReplica(c *cluster, i replica.Incarnation, visit func(step, *cluster)) {
	r := c.at(i)
	if m.canExit(c, i) {
		next := *c
		m.exit(&next, i)
		m.sweep(&next)
		visit(step{text: nameOf(i) + " exits"}, &next)
	}
	if r.state == Owned && int(c.charges) < m.charges {
		next := *c
		charge := set(1) << c.charges
		next.at(i).charges |= charge
		next.required |= charge
		next.charges++
		visit(step{text: nameOf(i) + " charges"}, &next)
	}
	if r.version>>3 >= stamp(m.versions) {
		return
	}
	for to := replica.Incarnation(1); to <= replicas; to++ {
		if m.canRelease(r, i) && (to == m.assigned(r) || m.anywhere && to != i && has(r.members, to)) {
			next := *c
			m.release(next.at(i), i, to)
			visit(step{text: nameOf(i) + " releases to " + nameOf(to)}, &next)
		}
	}
	if m.canClaim(r, i) {
		next := *c
		m.claimFor(next.at(i), i)
		m.sweep(&next)
		visit(step{text: nameOf(i) + " starts a claim"}, &next)
	}
}

func (m *model) expandNews(c *cluster, i replica.Incarnation, visit func(step, *cluster)) {
	for other := replica.Incarnation(1); other <= replicas; other++ {
		for _, news := range m.possibleNews(c, i, other) {
			if news != 0 {
				next := *c
				m.hear(&next, i, other, news)
				m.sweep(&next)
				visit(step{text: heard(i, other, news)}, &next)
			}
		}
	}
}

// expandSending visits the messages that replica i can send, and the copies to standbys. A
// copy takes one step, because the order of copies is not the subject of this package.
func (m *model) expandSending(c *cluster, i replica.Incarnation, visit func(step, *cluster)) {
	for to := replica.Incarnation(1); to <= replicas; to++ {
		r, o := c.at(i), c.at(to)
		if to == i || o.life != alive || !has(r.members, to) {
			continue
		}
		if r.state == Owned && m.standby && r.charges&^o.charges != 0 {
			next := *c
			next.at(to).charges |= r.charges
			visit(step{text: nameOf(i) + " copies to " + nameOf(to)}, &next)
		}
		if p, due := m.pendingPacket(c, i, to); due && !c.isFlying(p) && !m.isUseless(c, p) {
			next := *c
			m.sent(next.at(i), p)
			m.send(&next, p, step{text: "sent", packet: p}, visit)
		}
	}
}

// send visits c with p in flight, once for each packet that can be lost for p.
func (m *model) send(c *cluster, p packet, s step, visit func(step, *cluster)) {
	if c.isFlying(p) {
		return
	}
	flying := c.count()
	if flying < m.flying {
		next := *c
		next.add(p)
		m.sweep(&next)
		visit(s, &next)
		return
	}
	for i := range flying {
		next := *c
		s.lost = next.flying[i]
		next.lose(i)
		next.add(p)
		m.sweep(&next)
		visit(s, &next)
	}
}

// sweep removes packets that can never have an effect again.
func (m *model) sweep(c *cluster) {
	for i := c.count() - 1; i >= 0; i-- {
		if m.isUseless(c, c.flying[i]) {
			c.lose(i)
		}
	}
}

// isUseless reports whether p can't have an effect, now or later. Versions only grow, and no
// two transfers or claims have the same version.
func (m *model) isUseless(c *cluster, p packet) bool {
	r := c.at(replica.Incarnation(p.to))
	if r.life != alive {
		return true
	}
	if !m.hearDeparted && has(r.departed, p.from) && c.at(replica.Incarnation(p.from)).life != alive {
		return true
	}
	switch p.kind {
	case Transfer, Claim, Query:
		return false
	case Consent:
		return r.claim != p.version && p.charges&^r.charges == 0
	case Rejected:
		return r.sent != p.version && p.latest <= r.version
	}
	return r.sent != p.version && r.claim != p.version && p.latest <= r.version
}
