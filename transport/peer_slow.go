package transport

import (
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
)

// A warning needs minSlowTrips slow round trips in a row, whose frames were sent over at least
// minSlowPeriod. A single pause of the peer doesn't qualify, because it delays only the frames of
// one moment.
const minSlowTrips, minSlowPeriod = 5, 2 * time.Second

// slowTrips tracks the current run of consecutive slow round trips.
type slowTrips struct {
	count       int
	first, last clock.Instant // when the first and the last of the slow frames were sent
	fastest     time.Duration
	latest      time.Duration
	isLogged    bool
}

// add counts a round trip that took longer than limit. A faster one resets s. With a limit of 0, no
// round trip is slow.
func (s *slowTrips) add(sent, now clock.Instant, limit time.Duration) {
	trip := now.Sub(sent)
	if limit == 0 || trip <= limit {
		*s = slowTrips{}
		return
	}
	if s.count == 0 {
		s.first, s.fastest = sent, trip
	}
	s.count, s.last, s.fastest, s.latest = s.count+1, sent, min(s.fastest, trip), trip
}

// answersTooLate reports whether the last round trip took longer than a request waits. p.mu is held.
func (p *Peer) answersTooLate() bool {
	return p.slowTrips.count > 0 && p.slowTrips.latest > p.config.Lag.StretchTimeout(p.config.Timeout)
}

// warnIfSlow warns if round trips have been slow for a while. It warns again only after a fast one.
func (p *Peer) warnIfSlow() {
	s := &p.slowTrips
	isPersistent := s.count >= minSlowTrips && s.last.Sub(s.first) >= minSlowPeriod
	if !isPersistent || s.isLogged {
		return
	}
	s.isLogged = true
	p.config.Log.Warn("round trips to a replica take more than half of Config.RequestTimeout, so decisions are degraded; unless that replica lacks CPU, raise the timeout to three times the round trip",
		"replica", p.config.Name, "round_trip", s.fastest.Round(time.Millisecond), "RequestTimeout", p.config.Timeout)
}
