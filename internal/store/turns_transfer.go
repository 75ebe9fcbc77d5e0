package store

import (
	"slices"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/wire"
)

// movedQueue is a queue on its way to the next owner. Its times move as those of its bucket do.
type movedQueue struct {
	id           Digest
	booked       []booking
	hasBooked    bool
	completeFrom int64
	vacant       []turn
	inexact      []turn // the other cancelled turns
}

func (m *movedQueue) code(c *wire.Codec) {
	codeTurn := func(u *turn) {
		wire.Time(c, &u.time)
		wire.Number(c, &u.tokens)
		c.Check(u.tokens > 0)
	}
	wire.Header(c)
	wire.Fixed(c, &m.id.Hi)
	wire.Fixed(c, &m.id.Lo)
	wire.List(c, &m.booked, func(b *booking) {
		wire.Fixed(c, &b.serial)
		wire.Time(c, &b.time)
		c.Check(b.serial != 0)
	})
	wire.Flag(c, &m.hasBooked)
	wire.Time(c, &m.completeFrom)
	wire.List(c, &m.vacant, codeTurn)
	wire.List(c, &m.inexact, codeTurn)
}

// Turns encodes the booked and the cancelled turns of a partition. Pass the same time as to AppendCopy.
func (s *Store) Turns(partition int, now clock.Instant) []byte {
	sh := s.shard(partition)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	c := wire.Codec{Now: int64(now)}
	for id := range sh.queues {
		if id.Partition() != partition {
			continue
		}
		if q := sh.queueOf(id, s.load(sh, sh.find(id)).Part, int64(now)); q != nil {
			q.moved(id).code(&c)
		}
	}
	return c.B
}

func (q *queue) moved(id Digest) *movedQueue {
	m := &movedQueue{id: id, booked: q.booked, hasBooked: q.hasBooked, completeFrom: q.completeFrom}
	for tokens, times := range q.vacant {
		for _, time := range times {
			m.vacant = append(m.vacant, turn{time, tokens})
		}
	}
	for _, u := range q.cancelled {
		if _, isVacant := slices.BinarySearch(q.vacant[u.tokens], u.time); !isVacant {
			m.inexact = append(m.inexact, u)
		}
	}
	return m
}

// AdoptTurns replaces the turns of a partition with the result of Turns, as far as that is readable and
// finds room. Call it after Replace has installed the same store's whole copy, and pass the same time.
func (s *Store) AdoptTurns(partition int, encoded []byte, now clock.Instant) {
	sh := s.shard(partition)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	for id := range sh.queues {
		if id.Partition() == partition {
			sh.dropQueue(id)
		}
	}
	for c := (wire.Codec{B: encoded, Reading: true, Now: int64(now)}); len(c.B) > 0; {
		var m movedQueue
		if m.code(&c); c.Err != nil {
			return
		}
		if m.id.Partition() == partition {
			s.adoptQueue(sh, &m)
		}
	}
}

func (s *Store) adoptQueue(sh *shard, m *movedQueue) {
	part := s.load(sh, sh.find(m.id)).Part
	hasRoom := sh.turnCounts.cancelled+len(m.vacant)+len(m.inexact) <= maxCancelledTurns
	if part == nil || !hasRoom || sh.queues[m.id] != nil {
		return
	}
	q := sh.addQueue(m.id, part)
	q.hasBooked, q.completeFrom = m.hasBooked, m.completeFrom
	for _, b := range m.booked {
		q.book(b.serial, b.time)
	}
	for _, u := range m.vacant {
		q.addCancelled(u, true)
	}
	for _, u := range m.inexact {
		q.addCancelled(u, false)
	}
}
