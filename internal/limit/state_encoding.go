package limit

import (
	"slices"

	"github.com/shoal-dev/shoal/internal/wire"
)

// Code writes or reads the state. Part.IsPossible must check a state from another replica.
func (s *State) Code(c *wire.Codec) {
	wire.Time(c, &s.FullAt)
	wire.Number(c, &s.Detail)
	wire.Number(c, &s.Before)
	hasLog := s.Log != nil
	if wire.Flag(c, &hasLog); !hasLog {
		return
	}
	if c.Reading {
		s.Log = new(Log)
	}
	wire.List(c, s.Log, func(charged *int64) { wire.Time(c, charged) })
}

// IsPossible reports whether the algorithm can have made the state. Other states could make
// the algorithm panic.
func (p *Part) IsPossible(s State, now int64) bool {
	if p.Spec.Kind != SlidingLog || s.Log == nil && s.IsFull(now) {
		return int64(s.Detail) >= 0 && s.Log == nil
	}
	log, per := s.Log.times(), p.Spec.Per
	if len(log) == 0 || !slices.IsSorted(log) {
		return false
	}
	last := log[len(log)-1]
	return last <= now+per && last+per == s.FullAt && log[0] >= last-2*per
}
