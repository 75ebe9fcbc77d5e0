package ownership

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/shoal-dev/shoal/cluster/internal/handoff"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/wire"
	"github.com/shoal-dev/shoal/ring"
)

// The kinds of messages besides the kinds of package handoff:
//
//	kind            from, to                contents                        answer
//	copyBuckets     owner, standby          changed buckets, or all         none, or sendAgain
//	dropCopy        owner, further members  the position of the last copy   none, or sendAgain
//	sendAgain       any replica, owner      none                            a whole copy, or dropCopy
//	sendReports     any replica, owner      numbered reports, saved copies  reportsCharged or notOwner
//	reportsCharged  owner, reporter         last report's number, history   none
//	notOwner        any replica, reporter   the last known owner            none
const (
	copyBuckets handoff.Kind = 100 + iota
	dropCopy
	sendAgain
	sendReports
	reportsCharged
	notOwner
)

// message is a message about one partition. Each kind uses only some fields. An unused field
// takes one byte.
type message struct {
	handoff.Message
	partition int
	owner     replica.Incarnation // the last owner that the sender knows, or 0
	snapshot                      // Transfer, Consent, copyBuckets; a Claim has only the history of the sender
	reports   []report            // Consent, sendReports
	saved     []savedCopy         // Consent, sendReports
	answers   []byte              // Transfer: the remembered answers
	slots     []byte              // Transfer, Consent: of Config.Slots
}

// appendMessage appends a message to a batch.
func appendMessage(batch []byte, m *message, now int64) []byte {
	if cap(batch)-len(batch) < 256 { // append would grow a long batch in many small steps
		batch = slices.Grow(batch, len(batch)+256)
	}
	c := wire.Codec{B: batch, Now: now}
	m.code(&c)
	return c.B
}

// newBatch returns a batch without messages: the incarnation of the receiver. The batch uses the memory of b.
func newBatch(b []byte, to replica.Incarnation) []byte {
	return binary.AppendUvarint(b[:0], uint64(to))
}

// code writes or reads the message. From and To belong to the batch.
func (m *message) code(c *wire.Codec) {
	wire.Number(c, &m.Kind)
	wire.Number(c, &m.partition)
	wire.Number(c, &m.owner)
	codeVersion(c, &m.Version)
	codeVersion(c, &m.Latest)
	wire.Number(c, &m.View)
	m.snapshot.code(c)
	wire.List(c, &m.reports, func(r *report) { r.code(c, m.From) })
	wire.List(c, &m.saved, func(s *savedCopy) { s.code(c) })
	wire.Bytes(c, &m.answers)
	wire.Bytes(c, &m.slots)
	c.Check(0 <= m.partition && m.partition < ring.Partitions)
}

func (s *snapshot) code(c *wire.Codec) {
	s.position.code(c)
	wire.List(c, &s.past, func(p *position) { p.code(c) })
	wire.Flag(c, &s.whole)
	wire.Number(c, &s.refundAge)
	s.lastReports.code(c)
	wire.Bytes(c, &s.buckets)
}

func (s *savedCopy) code(c *wire.Codec) {
	s.snapshot.code(c)
	wire.Time(c, &s.time)
	if c.Reading {
		s.time = min(max(s.time, math.MinInt64/2), c.Now)
		s.buckets = slices.Clone(s.buckets) // the copy outlives the batch
	}
}

func (r *report) code(c *wire.Codec, from replica.Incarnation) {
	if c.Reading {
		r.from = from
	}
	wire.Number(c, &r.number)
	wire.List(c, &r.notes, func(n **note) {
		if c.Reading {
			*n = new(note)
		}
		(*n).code(c)
	})
}

func (n *note) code(c *wire.Codec) {
	if c.Reading {
		var encoded []byte
		wire.Bytes(c, &encoded)
		n.rule, _ = limit.DecodeRule(encoded)
	} else {
		wire.Bytes(c, &n.rule.Encoded)
	}
	wire.Fixed(c, &n.digest.Hi)
	wire.Fixed(c, &n.digest.Lo)
	wire.Number(c, &n.tokens)
	wire.List(c, &n.alone, func(s *limit.State) { s.Code(c) })
	if c.Reading && c.Check(n.rule != nil && len(n.alone) == len(n.rule.Parts)-n.rule.Penalties) {
		for i, s := range n.alone {
			c.Check(n.rule.Parts[i].IsPossible(s, c.Now))
		}
	}
	wire.List(c, &n.charges, func(e *charge) {
		wire.Fixed(c, &e.id.Asker)
		wire.Fixed(c, &e.id.First)
		wire.Number(c, &e.id.Counter)
		wire.Number(c, &e.tokens)
		wire.Flag(c, &e.isFinal)
	})
}

func (numbers *counts) code(c *wire.Codec) {
	var replicas []replica.Incarnation
	for from := range *numbers {
		replicas = append(replicas, from)
	}
	wire.List(c, &replicas, func(from *replica.Incarnation) {
		wire.Number(c, from)
		n := (*numbers)[*from]
		wire.Number(c, &n)
		numbers.raise(*from, n)
	})
}

func (p *position) code(c *wire.Codec) {
	codeVersion(c, &p.term)
	wire.Number(c, &p.seq)
	codeVersion(c, &p.life)
}

func codeVersion(c *wire.Codec, v *handoff.Version) {
	wire.Number(c, &v.Counter)
	wire.Number(c, &v.Incarnation)
}
