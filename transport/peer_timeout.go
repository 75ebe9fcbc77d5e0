package transport

import (
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
)

const (
	// timerResolution is the accuracy of timeouts. Requests expire up to this much early rather
	// than late.
	timerResolution = time.Millisecond

	// hangUpTimeout is the silence after which the stream is closed and opened again. TCP backs off
	// exponentially, so the old connection could stay stuck long after a broken link has been repaired.
	hangUpTimeout = 2 * time.Second
)

// wakeAt arms the timer to fire no later than the given time. p.mu is held.
func (p *Peer) wakeAt(at clock.Instant) {
	if at < p.nextDeadline {
		p.nextDeadline = at
		p.setTimer(at.Add(-timerResolution), p.config.Now())
	}
}

// setTimer resets the timer to fire at due, or at once if due has passed. p.mu is held.
func (p *Peer) setTimer(due, now clock.Instant) {
	p.timerDue = max(due, now)
	p.timer.Reset(p.timerDue.Sub(now))
}

// stopTimerIfIdle stops the timer if nothing is unanswered. If the timer kept running, an idle process
// would wake up for the expiry of each request that has long been answered. p.mu is held.
func (p *Peer) stopTimerIfIdle() {
	if len(p.waiters.byNumber) == 0 && len(p.sent) == 0 {
		p.nextDeadline, p.timerDue = clock.Never, clock.Never
		p.timer.Stop()
	}
}

// timeoutLoop fails expired requests, and detects when the peer is silent. It sleeps while no
// answer is outstanding.
func (p *Peer) timeoutLoop() {
	defer p.timer.Stop()
	for {
		select {
		case <-p.ctx.Done():
			return
		case <-p.timer.C:
			p.discountPause()
			p.onTimer()
		}
	}
}

// discountPause keeps a pause of this process from counting as a silence of the peer.
//
// A sends a frame, and is frozen for a second. B answers at once. When A resumes, its timer and B's
// answer are both ready, and if the timer won, A would fail over from a healthy owner. So
// discountPause deducts the timer's lateness from the silence, and yields to let receive read the
// answer.
func (p *Peer) discountPause() {
	p.mu.Lock()
	now := p.config.Now()
	late := max(0, now.Sub(p.timerDue))
	p.silenceStart = min(p.silenceStart.Add(late), max(p.silenceStart, now))
	p.mu.Unlock()
	p.config.Lag.YieldAfterTimer(late)
}

// onTimer fails expired requests, checks for silence, and rearms the timer.
func (p *Peer) onTimer() {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := p.config.Now()
	if p.nextDeadline <= now.Add(timerResolution) {
		p.nextDeadline = p.waiters.failExpired(now.Add(timerResolution), statusLate)
		p.checkSilence(now)
	}
	if p.nextDeadline != clock.Never {
		p.setTimer(p.nextDeadline.Add(-timerResolution), now)
	}
}

// checkSilence makes further requests fail while the peer is silent, and ends the stream if the
// silence lasts. p.mu is held.
func (p *Peer) checkSilence(now clock.Instant) {
	if len(p.sent) == 0 {
		return
	}
	silentAt := p.silenceStart.Add(p.config.Lag.StretchTimeout(p.config.Silence))
	hangUpAt := p.silenceStart.Add(max(hangUpTimeout, p.config.Silence, 2*p.Grace()))
	switch {
	case now < silentAt:
		p.nextDeadline = min(p.nextDeadline, silentAt.Add(timerResolution))
		return
	case now < hangUpAt:
		p.nextDeadline = min(p.nextDeadline, hangUpAt.Add(timerResolution))
	default:
		p.hangUp()
	}
	if !p.silent {
		p.silent = true
		p.config.Meter.silences.Add(1)
	}
}
