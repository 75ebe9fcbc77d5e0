package limit

import (
	"errors"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/internal/wire"
)

// EncodeOrDecode writes the state to c, or reads it if c.Reading is set. Check a state from another
// replica with Part.IsValidState.
func (s *State) EncodeOrDecode(c *wire.Codec) {
	wire.Time(c, &s.FullAt)
	wire.Number(c, &s.Detail)
	wire.Number(c, &s.Before)
	hasLog := s.Log != nil
	wire.Flag(c, &hasLog)
	if !hasLog {
		return
	}
	if c.Reading {
		s.Log = new(Log)
	}
	wire.List(c, s.Log, func(charged *int64) { wire.Time(c, charged) })
	if c.Reading {
		*s.Log = slices.Clone(*s.Log) // free the capacity that appending has left over
	}
}

// EncodeStates packs the states of a rule's limits.
func EncodeStates(states []State, now int64) []byte {
	c := wire.Codec{Now: now}
	wire.Header(&c)
	wire.List(&c, &states, func(s *State) { s.EncodeOrDecode(&c) })
	return c.B
}

var errMalformedStates = errors.New("limit: malformed states")

// DecodeStates reads the result of EncodeStates, and checks that it holds a valid state for each
// limit of the rule.
func (r *Rule) DecodeStates(b []byte, now int64) (states []State, err error) {
	c := wire.Codec{B: b, Reading: true, Now: now}
	wire.Header(&c)
	wire.List(&c, &states, func(s *State) { s.EncodeOrDecode(&c) })
	if c.Err != nil {
		return nil, c.Err
	}
	if len(states) != len(r.Parts)-r.Penalties {
		return nil, errMalformedStates
	}
	for i, s := range states {
		if !r.Parts[i].IsValidState(s, now) {
			return nil, errMalformedStates
		}
	}
	return states, nil
}

// maxEncodingDelay is how long a sender may stall between reading its clock and encoding a state.
//
// For example, an owner that is short of CPU reads its clock, and stalls for 3 s before it copies a
// log. Meanwhile requests charge that log. Times are encoded as offsets from the clock reading, so the
// standby finds those charges 3 s in its future, and must still accept the log.
const maxEncodingDelay = int64(time.Minute)

// IsValidState reports whether the algorithm could have produced the state. Other states could make
// the algorithm panic.
func (p *Part) IsValidState(s State, now int64) bool {
	if p.Spec.Kind != SlidingLog || s.Log == nil && s.IsFull(now) {
		return int64(s.Detail) >= 0 && s.Log == nil
	}
	log, per := s.Log.times(), p.Spec.Per
	if len(log) == 0 || !slices.IsSorted(log) {
		return false
	}
	first, last := log[0], log[len(log)-1]
	maxAhead := max(per, maxEncodingDelay)
	// A log can span more than a period, because AddLate can merge times that lie in the future with
	// times that are almost a period old.
	maxSpan := maxAhead + per
	return last <= now+maxAhead && first >= last-maxSpan && last+per == s.FullAt
}
