//go:build !race

package handoff

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
)

// continuation continues from a cluster without further events, charges or losses. Each
// replica acts once in each round, and each message takes the time of its link. The order
// within a round is random, and equal for equal seeds. The cluster must come to rest.
type continuation struct {
	*model
	cluster cluster
	random  *rand.Rand
	delay   [replicas + 1][replicas + 1]int // in rounds
	flights []flight
	round   int
	trace   []string
}

type flight struct {
	packet
	arrival int // a round
}

const maxRounds = 200

// settle returns what is wrong with the end of a continuation from c.
func (m *model) settle(c cluster, seed uint64) (fault string, trace []string) {
	r := continuation{model: m, cluster: c, random: rand.New(rand.NewPCG(seed, 2))}
	for a := range r.delay {
		for b := range r.delay[a] {
			r.delay[a][b] = 1 + r.random.IntN(4)
		}
	}
	for _, p := range c.flying[:c.count()] {
		if r.random.IntN(2) == 0 {
			r.flights = append(r.flights, flight{p, r.random.IntN(20)})
		}
	}
	r.cluster.flying = [maxFlying]packet{}
	r.record("start")
	unsettled := ""
	for ; r.round < maxRounds && !r.versionsExhausted(); r.round++ {
		r.runRound()
		if fault := m.fault(&r.cluster); fault != "" {
			return fault, r.trace
		}
		if unsettled = r.unsettled(); unsettled == "" {
			return "", nil
		}
	}
	return fmt.Sprintf("not at rest after %d rounds: %s", r.round, unsettled), r.trace
}

// versionsExhausted reports whether claims have outbid each other until the model's short
// versions ended.
func (r *continuation) versionsExhausted() bool {
	return slices.ContainsFunc(r.cluster.replicas[:], func(r process) bool { return r.version>>3 >= maxCounter })
}

func (r *continuation) record(format string, args ...any) {
	r.trace = append(r.trace, fmt.Sprintf("%3d %-48s | %v", r.round, fmt.Sprintf(format, args...), &r.cluster))
}

func (r *continuation) runRound() {
	for i := 0; i < len(r.flights); {
		f := r.flights[i]
		if f.arrival > r.round {
			i++
			continue
		}
		r.flights = slices.Delete(r.flights, i, i+1)
		answer := r.receive(&r.cluster, f.packet)
		r.record("received: %v", f.packet)
		if answer.kind != 0 {
			r.deliver(answer)
		}
	}
	for _, n := range r.random.Perm(replicas) {
		if i := replica.Incarnation(n + 1); r.cluster.at(i).life == alive {
			r.act(i)
		}
	}
}

func (r *continuation) deliver(p packet) {
	if !slices.ContainsFunc(r.flights, func(f flight) bool { return f.packet == p }) {
		r.flights = append(r.flights, flight{p, r.round + r.delay[p.from][p.to]})
	}
}

// act is one round of replica i.
func (r *continuation) act(i replica.Incarnation) {
	for _, n := range r.random.Perm(replicas) {
		other := replica.Incarnation(n + 1)
		if news := r.possibleNews(&r.cluster, i, other); news[0] != 0 && r.random.IntN(2) == 0 {
			r.hear(&r.cluster, i, other, news[0])
			r.record("%s", heard(i, other, news[0]))
		}
	}
	self := r.cluster.at(i)
	switch {
	case r.canExit(&r.cluster, i):
		r.exit(&r.cluster, i)
		r.record("%s exits", nameOf(i))
		return
	case r.canRelease(self, i):
		r.release(self, i, r.assigned(self))
		r.record("%s releases", nameOf(i))
	case r.canClaim(self, i):
		r.claimFor(self, i)
		r.record("%s starts a claim", nameOf(i))
	}
	for to := replica.Incarnation(1); to <= replicas; to++ {
		if p, due := r.pendingPacket(&r.cluster, i, to); due {
			r.sent(self, p)
			r.deliver(p)
		}
	}
}

// unsettled returns what is missing from a cluster at rest: all see the living replicas, and
// the assigned owner owns the partition with all charges.
func (r *continuation) unsettled() string {
	c := &r.cluster
	var missing []string
	living := set(0)
	for i := replica.Incarnation(1); i <= replicas; i++ {
		if c.at(i).life == alive {
			living |= only(i)
		}
	}
	owner := r.assignedOf(living)
	for i := replica.Incarnation(1); i <= replicas; i++ {
		s := c.at(i)
		switch {
		case s.life != alive:
		case s.leaving != 0:
			missing = append(missing, s.leaving.names()+" hasn't left for "+nameOf(i))
		case s.members != living:
			missing = append(missing, nameOf(i)+" sees another cluster")
		case s.state == Owned && i != owner, s.state != Owned && i == owner, s.state == Sending, s.state == Uncertain:
			missing = append(missing, fmt.Sprintf("%s is in state %v", nameOf(i), s.state))
		}
		if s.life == alive && i == owner && !r.split && c.required&^s.charges != 0 {
			missing = append(missing, nameOf(i)+" lacks charges")
		}
	}
	return strings.Join(missing, ", ")
}
