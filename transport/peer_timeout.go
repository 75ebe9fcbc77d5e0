package transport

import (
	"math"
	"time"
)

const (
	// never is later than all times.
	never = int64(math.MaxInt64)

	// grain is the accuracy of timeouts. Requests end up to a grain early, and not late.
	grain = int64(time.Millisecond)

	// hangUpTime is the silence after which the stream is closed and opened again. TCP may wait
	// far longer before it tries again over a repaired link.
	hangUpTime = int64(2 * time.Second)
)

// wakeAt makes watch look at the time at, or earlier. p.mu is held.
func (p *Peer) wakeAt(at int64) {
	if at < p.wake {
		p.wake = at
		p.setTimer(at-grain, p.config.Now())
	}
}

// setTimer makes watch look at the time due. p.mu is held.
func (p *Peer) setTimer(due, now int64) {
	p.due = max(due, now)
	p.timer.Reset(time.Duration(p.due - now))
}

// rest stops the timer if nothing is unanswered. Otherwise each lone request would wake the process once
// more. p.mu is held.
func (p *Peer) rest() {
	if len(p.waiters.byNumber) == 0 && len(p.sent) == 0 {
		p.wake, p.due = never, never
		p.timer.Stop()
	}
}

// watch ends requests whose time is over, and notices when the peer is silent. watch sleeps
// while nothing is unanswered.
func (p *Peer) watch() {
	defer p.timer.Stop()
	for {
		select {
		case <-p.ctx.Done():
			return
		case <-p.timer.C:
			p.look(p.config.Now())
		}
	}
}

// look does the work that is due, and sets the timer for the next look.
func (p *Peer) look(now int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now-p.due > p.silence/2 {
		// This process stood still, not the peer. First receive has to read the answers.
		p.heard = now
		p.setTimer(now+grain, now)
		return
	}
	if p.wake <= now+grain {
		p.wake = p.waiters.end(now+grain, statusLate)
		p.checkSilence(now)
	}
	if p.wake != never {
		p.setTimer(p.wake-grain, now)
	}
}

// checkSilence makes further requests fail while the peer is silent, and ends the stream if the
// silence lasts. p.mu is held.
func (p *Peer) checkSilence(now int64) {
	if len(p.sent) == 0 {
		return
	}
	hangUpAt := p.heard + max(hangUpTime, p.silence)
	switch {
	case now < p.heard+p.silence:
		p.wake = min(p.wake, p.heard+p.silence+grain)
		return
	case now < hangUpAt:
		p.wake = min(p.wake, hangUpAt+grain)
	default:
		p.hangUp()
	}
	if !p.silent {
		p.silent = true
		p.config.Meter.silent.Add(1)
	}
}
