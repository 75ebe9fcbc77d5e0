//go:build !race

package handoff

import (
	"fmt"
	"strings"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
)

// The model_ files are an explicit-state checker. The checker runs the handlers of this
// package in a small cluster with one partition, in every order of events. The build tag is
// there because the checker has one goroutine, and the race detector takes ten times as long.

const (
	replicas  = 4
	maxFlying = 3
)

// The replicas of the model. D is a later incarnation of scenario.restarted.
const (
	replicaA replica.Incarnation = iota + 1
	replicaB
	replicaC
	replicaD
)

// cluster is the whole state of the model: equal values are equal situations.
type cluster struct {
	replicas [replicas]process
	flying   [maxFlying]packet // in ascending order, empty packets last
	required set               // the charges that an owner must know
	charges  uint8             // made so far
	happened events            // events of the scenario that have happened
}

// process is a Partition in short form with the replica's view. charges stands for the
// buckets: the set of charges in the replica's copy.
type process struct {
	life                       life
	state                      State
	version, fence, sent       stamp
	dropped                    stamp
	receiver                   uint8
	accepted                   [replicas]stamp
	claim                      stamp
	consented                  set
	members, leaving, departed set
	charges                    set
}

type life uint8

const (
	unborn life = iota
	alive
	left
	crashed
)

// packet is a Message with the charges in the copy that comes with the message.
type packet struct {
	kind            Kind
	from, to        uint8
	version, latest stamp
	view            set
	charges         set
}

// set is a set of replicas or charges: bit i-1 for number i.
type (
	set    uint8
	events uint16
)

func only[I ~uint8 | replica.Incarnation](i I) set        { return 1 << (i - 1) }
func has[I ~uint8 | replica.Incarnation](s set, i I) bool { return s>>(i-1)&1 != 0 }

func (s set) size() int {
	n := 0
	for ; s != 0; s &= s - 1 {
		n++
	}
	return n
}

// stamp is a Version in eight bits.
type stamp uint8

const maxCounter = 30 // of a stamp, with a margin

func stampOf(v Version) stamp {
	if v.Counter > maxCounter+1 {
		panic("the model's versions are too short")
	}
	return stamp(v.Counter<<3) | stamp(v.Incarnation)
}

func (s stamp) version() Version { return Version{uint64(s >> 3), replica.Incarnation(s & 7)} }

func (c *cluster) at(i replica.Incarnation) *process { return &c.replicas[i-1] }

// known returns all replicas that r has ever heard of.
func (r *process) known() set { return r.members | r.departed }

// hash stands for the cluster in the set of visited states. Two of ten million states have
// the same hash with a probability of 3 in a million.
func (c *cluster) hash() uint64 {
	h := uint64(c.required) | uint64(c.charges)<<8 | uint64(c.happened)<<16
	for i := range c.replicas {
		r := &c.replicas[i]
		h = mix(h ^ (uint64(r.life) | uint64(r.state)<<4 | uint64(r.version)<<8 | uint64(r.sent)<<16 | uint64(r.receiver)<<24 |
			uint64(r.claim)<<32 | uint64(r.consented)<<40 | uint64(r.members)<<48 | uint64(r.leaving)<<56))
		h = mix(h ^ (uint64(r.departed) | uint64(r.charges)<<8 | uint64(r.fence)<<48 | uint64(r.dropped)<<56 |
			uint64(r.accepted[0])<<16 | uint64(r.accepted[1])<<24 | uint64(r.accepted[2])<<32 | uint64(r.accepted[3])<<40))
	}
	for _, p := range c.flying {
		h = mix(h ^ p.word())
	}
	return h
}

// mix is a bijection of 64 bits in which each bit of the input counts: the finalizer of
// MurmurHash3.
func mix(h uint64) uint64 {
	h += 0x9e37_79b9_7f4a_7c15
	h ^= h >> 33
	h *= 0xff51_afd7_ed55_8ccd
	h ^= h >> 33
	h *= 0xc4ce_b9fe_1a85_ec53
	return h ^ h>>33
}

// word is the packet in 64 bits.
func (p packet) word() uint64 {
	return uint64(p.kind) | uint64(p.from)<<8 | uint64(p.to)<<16 | uint64(p.version)<<24 |
		uint64(p.latest)<<32 | uint64(p.view)<<40 | uint64(p.charges)<<56
}

// pack makes a packet of m, without the fields that the receiver ignores.
func pack(m Message, charges set) packet {
	p := packet{kind: m.Kind, from: uint8(m.From), to: uint8(m.To), version: stampOf(m.Version), view: set(m.View),
		latest: stampOf(m.Latest)}
	if m.Kind == Transfer || m.Kind == Consent {
		p.charges = charges
	}
	return p
}

func (p packet) message() Message {
	return Message{Kind: p.kind, From: replica.Incarnation(p.from), To: replica.Incarnation(p.to), Version: p.version.version(),
		Latest: p.latest.version(), View: uint64(p.view)}
}

// count returns the number of packets in flight.
func (c *cluster) count() int {
	n := 0
	for n < maxFlying && c.flying[n].kind != 0 {
		n++
	}
	return n
}

func (c *cluster) isFlying(p packet) bool {
	return c.flying[0] == p || c.flying[1] == p || c.flying[2] == p
}

// add sends p. There must be room.
func (c *cluster) add(p packet) {
	i := c.count()
	for ; i > 0 && c.flying[i-1].word() > p.word(); i-- {
		c.flying[i] = c.flying[i-1]
	}
	c.flying[i] = p
}

// lose removes packet number i.
func (c *cluster) lose(i int) {
	copy(c.flying[i:], c.flying[i+1:])
	c.flying[maxFlying-1] = packet{}
}

// The rest prints traces.

func (k Kind) name() string {
	return [...]string{"", "Transfer", "Claim", "Query", "Accepted", "Rejected", "Forgotten", "Consent", "OwnedHere", "SendingHere", "Outbid", "OtherView"}[k]
}

func nameOf(i replica.Incarnation) string { return string(rune('A' + i - 1)) }

func (s stamp) String() string { return fmt.Sprintf("%d%s", s>>3, nameOf(replica.Incarnation(s&7))) }

func (p packet) String() string {
	s := fmt.Sprintf("%s %s→%s %v", p.kind.name(), nameOf(replica.Incarnation(p.from)), nameOf(replica.Incarnation(p.to)), p.version)
	if p.kind == Transfer || p.kind == Consent {
		s += fmt.Sprintf(" with %d charges", p.charges.size())
	}
	return s
}

func (s set) names() string {
	var b strings.Builder
	for i := replica.Incarnation(1); i <= replicas; i++ {
		if has(s, i) {
			b.WriteString(nameOf(i))
		}
	}
	return b.String()
}

func (c *cluster) String() string {
	var all []string
	for i := replica.Incarnation(1); i <= replicas; i++ {
		r := c.at(i)
		if r.life != alive {
			continue
		}
		s := fmt.Sprintf("%s %v %d/%d sees %s", nameOf(i), r.state, (r.charges & c.required).size(), c.required.size(), r.members.names())
		if r.leaving != 0 {
			s += fmt.Sprintf(" (%s leaves)", r.leaving.names())
		}
		if r.claim != 0 {
			s += fmt.Sprintf(" claims %v", r.claim)
		}
		all = append(all, s)
	}
	return strings.Join(all, "; ")
}
