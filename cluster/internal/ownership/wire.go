package ownership

import (
	"encoding/binary"
	"errors"
	"maps"
	"math"
	"slices"

	"github.com/shoal-dev/shoal/cluster/internal/handoff"
	"github.com/shoal-dev/shoal/internal/limit"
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
	owner     handoff.Incarnation // the last owner that the sender knows, or 0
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
	c := codec{b: batch, now: now}
	c.message(m)
	return c.b
}

// newBatch returns a batch without messages. The batch uses the memory of b.
func newBatch(b []byte, to handoff.Incarnation) []byte {
	return binary.AppendUvarint(b[:0], uint64(to))
}

// codec writes or reads a batch: the incarnation of the receiver, and messages. All numbers are
// unsigned varints. Only durations travel, so the time on the way makes buckets stricter.
type codec struct {
	b       []byte // written so far, or left to read
	reading bool
	now     int64
	err     error // malformed; then b is empty
}

var errMalformed = errors.New("ownership: malformed message")

func (c *codec) fail() { c.b, c.err = nil, errMalformed }

func (c *codec) message(m *message) {
	number(c, &m.Kind)
	number(c, &m.partition)
	number(c, &m.owner)
	c.version(&m.Version)
	c.version(&m.Latest)
	number(c, &m.View)
	c.flag(&m.Leaving)
	c.position(&m.position)
	list(c, (*[]position)(&m.past), c.position)
	c.flag(&m.whole)
	number(c, &m.refundAge)
	c.counts(&m.lastReports)
	c.bytes(&m.buckets)
	list(c, &m.reports, func(r *report) {
		if c.reading {
			r.from = m.From
		}
		number(c, &r.number)
		list(c, &r.notes, c.note)
	})
	list(c, &m.saved, c.savedCopy)
	c.bytes(&m.answers)
	c.bytes(&m.slots)
	if m.partition < 0 || m.partition >= ring.Partitions {
		c.fail()
	}
}

func (c *codec) savedCopy(s *savedCopy) {
	age := c.now - s.time
	number(c, &age)
	c.position(&s.position)
	list(c, (*[]position)(&s.past), c.position)
	c.bytes(&s.buckets)
	if c.reading {
		s.time = c.now - min(max(age, 0), math.MaxInt64/2)
		s.buckets = slices.Clone(s.buckets) // the copy outlives the batch
	}
}

func (c *codec) note(n **note) {
	var rule []byte
	var left int64 // until note.full
	if c.reading {
		*n = &note{}
	} else {
		rule, left = []byte((*n).rule.Encoded), max((*n).full-c.now, 0)
	}
	e := *n
	c.bytes(&rule)
	number(c, &left)
	number(c, &e.digest.Hi)
	number(c, &e.digest.Lo)
	number(c, &e.tokens)
	list(c, &e.charges, func(e *charge) {
		number(c, &e.id.Asker)
		number(c, &e.id.First)
		number(c, &e.id.Counter)
		number(c, &e.tokens)
	})
	if c.reading {
		var err error
		if e.rule, err = limit.DecodeRule(rule); err != nil {
			c.fail()
		}
		e.full = c.now + min(max(left, 0), math.MaxInt64/2)
	}
}

func (c *codec) counts(numbers *counts) {
	var replicas []handoff.Incarnation
	if len(*numbers) > 0 { // rarely
		replicas = slices.Collect(maps.Keys(*numbers))
	}
	list(c, &replicas, func(replica *handoff.Incarnation) {
		number(c, replica)
		n := (*numbers)[*replica]
		number(c, &n)
		numbers.raise(*replica, n)
	})
}

func (c *codec) version(v *handoff.Version) {
	number(c, &v.Counter)
	number(c, &v.Incarnation)
}

func (c *codec) position(p *position) {
	c.version(&p.term)
	number(c, &p.seq)
	c.version(&p.life)
}

func (c *codec) flag(set *bool) {
	n := 0
	if *set {
		n = 1
	}
	number(c, &n)
	*set = n != 0
}

func number[T ~int | ~int64 | ~uint8 | ~uint64](c *codec, n *T) {
	if !c.reading {
		c.b = binary.AppendUvarint(c.b, uint64(*n))
		return
	}
	value, size := binary.Uvarint(c.b)
	if size <= 0 {
		c.fail()
		return
	}
	*n, c.b = T(value), c.b[size:]
}

// bytes reads without a copy: the result is a part of the batch.
func (c *codec) bytes(data *[]byte) {
	length := len(*data)
	number(c, &length)
	switch {
	case !c.reading:
		c.b = append(c.b, *data...)
	case length < 0 || length > len(c.b):
		c.fail()
	default:
		*data, c.b = c.b[:length:length], c.b[length:]
	}
}

func list[E any](c *codec, l *[]E, element func(*E)) {
	length := len(*l)
	number(c, &length)
	if !c.reading {
		for i := range *l {
			element(&(*l)[i])
		}
		return
	}
	for i := 0; i < length && c.err == nil; i++ {
		var e E
		element(&e)
		*l = append(*l, e)
	}
}
