//go:build !race

package handoff

import (
	"fmt"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
)

// news is what a replica can learn about another replica.
type news uint8

const (
	isMember news = iota + 1
	isLeaving
	hasDeparted
	isAlive // after a wrong suspicion
)

func (n news) String() string {
	return [...]string{"", "is a member", "is leaving", "has departed", "is alive after all"}[n]
}

// possibleNews returns what i can learn about other now. News reaches each replica separately
// and in any order.
func (m *model) possibleNews(c *cluster, i, other replica.Incarnation) (all [2]news) {
	r, o := c.at(i), c.at(other)
	if i == other || r.life != alive || o.life == unborn {
		return all
	}
	gone := o.life == left || o.life == crashed
	switch {
	case gone && !has(r.departed, other) && (o.life == left || m.joinsKnown(c)):
		all[0] = hasDeparted
		if !has(r.members, other) {
			all[1] = isMember // late news
		}
	case !gone && has(r.departed, other) && !m.superseded(r, other):
		all[0] = isAlive
	case !has(r.known(), other):
		all[0] = isMember
	case !gone && has(o.leaving, other) && has(r.members&^r.leaving, other):
		all[0] = isLeaving
	}
	return all
}

// joinsKnown reports whether all living replicas know all joins. The model assumes so before
// a crash is noticed, because detection takes ten times as long as news.
func (m *model) joinsKnown(c *cluster) bool {
	known, joined := set(0xff), set(0)
	for i := replica.Incarnation(1); i <= replicas; i++ {
		r := c.at(i)
		if r.life != unborn {
			joined |= only(i)
		}
		if r.life == alive {
			known &= r.known()
		}
	}
	return joined&^known == 0
}

// superseded reports whether r knows a later incarnation of the same replica.
func (m *model) superseded(r *process, i replica.Incarnation) bool {
	return i == m.restarted && has(r.members, replicaD)
}

func (m *model) hear(c *cluster, i, other replica.Incarnation, news news) {
	r := c.at(i)
	before := r.members
	switch news {
	case isLeaving:
		r.leaving |= only(other)
	case hasDeparted:
		r.members, r.departed = r.members&^only(other), r.departed|only(other)
	case isMember, isAlive:
		m.addMember(r, other)
	}
	r.leaving &= r.members
	if r.members != before {
		m.changeView(c, i)
	}
}

// addMember adds a member to r's view, in place of an earlier incarnation.
func (m *model) addMember(r *process, i replica.Incarnation) {
	if m.superseded(r, i) || i == m.restarted && has(r.departed, replicaD) {
		r.departed |= only(i)
		return
	}
	r.members, r.departed = r.members|only(i), r.departed&^only(i)
	if i == replicaD {
		r.members, r.departed = r.members&^only(m.restarted), r.departed|only(m.restarted)
	}
}

// event happens once in a scenario, at any time.
type event struct {
	kind    eventKind
	process replica.Incarnation
	other   replica.Incarnation // joins: the seed, 0 for any; suspects and forces: the silent replica
}

type eventKind uint8

const (
	joins eventKind = iota
	leaves
	crashes
	suspects
	suspends
	forces
)

func (e event) String() string {
	s := nameOf(e.process) + " " + [...]string{"joins", "leaves", "crashes", "suspects", "was paused", "forces the consent of"}[e.kind]
	if e.other != 0 {
		s += " " + nameOf(e.other)
	}
	return s
}

// happen lets e happen, and reports whether e is possible now. Only a join has a seed.
func (m *model) happen(c *cluster, e event, seed replica.Incarnation) bool {
	r := c.at(e.process)
	if (r.life == alive) == (e.kind == joins) || e.kind == joins && r.life != unborn {
		return false
	}
	switch e.kind {
	case joins:
		return m.join(c, e.process, seed)
	case leaves:
		r.leaving |= only(e.process)
	case crashes:
		m.crash(c, e.process)
	case suspects:
		if c.at(e.other).life != alive || !has(r.members, e.other) {
			return false
		}
		m.hear(c, e.process, e.other, hasDeparted)
	case forces:
		part := m.load(r)
		forced := part.ForceConsent(m.view(e.process, r), e.other)
		r.save(part)
		return forced
	case suspends:
		part := m.load(r)
		part.Suspend()
		r.save(part)
	}
	return true
}

// join starts replica i. It sees the members that its seed sees, and the seed sees i.
func (m *model) join(c *cluster, i, seed replica.Incarnation) bool {
	if seed == i || c.at(seed).life != alive || i == replicaD && c.at(m.restarted).life == alive {
		return false
	}
	s := c.at(seed)
	m.addMember(s, i)
	s.leaving &= s.members
	*c.at(i) = process{life: alive, members: s.members, leaving: s.leaving}
	m.changeView(c, seed)
	return true
}

// crash ends replica i. Charges that no staying replica has copied may be lost.
func (m *model) crash(c *cluster, i replica.Incarnation) {
	*c.at(i) = process{life: crashed}
	copied := set(0)
	for other := replica.Incarnation(1); other <= replicas; other++ {
		if r := c.at(other); r.life == alive && !m.willLeave(other) {
			copied |= r.charges
		}
	}
	c.required &= copied
}

func (s *scenario) willLeave(i replica.Incarnation) bool {
	for _, e := range s.events {
		if e.kind == leaves && e.process == i {
			return true
		}
	}
	return false
}

func (m *model) exit(c *cluster, i replica.Incarnation) { *c.at(i) = process{life: left} }

func heard(i, other replica.Incarnation, n news) string {
	return fmt.Sprintf("%s hears that %s %v", nameOf(i), nameOf(other), n)
}
