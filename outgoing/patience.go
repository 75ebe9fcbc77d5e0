package outgoing

import (
	"context"
	"errors"
	"sync"
	"time"
)

const (
	serverMaxWait  = 3 * time.Second
	hurriedMaxWait = 500 * time.Millisecond // replaces serverMaxWait if clients hang up
	hurryTime      = 5 * time.Minute        // after which serverMaxWait is tried again
)

// patience learns from recent calls how long the next one can afford to wait. Under overload every
// call waits as long as it may, so a wait that is a little too long loses all answers.
//
// The zero value is ready, and safe for concurrent use.
type patience struct {
	mu       sync.Mutex
	work     average // the share of a caller's time that the provider takes
	hangUps  average // the share of the clients that hang up after a long wait
	hurryEnd time.Time
}

// average is an exponentially weighted moving average.
type average float64

func (a *average) add(sample float64) { *a += (average(sample) - *a) / 8 }

// beforeDeadline returns the longest wait for a caller with some time left: from a tenth to a half
// of it, so that the provider gets one and a half times what it usually takes.
func (p *patience) beforeDeadline(left time.Duration) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	share := min(0.5, max(0.1, 1-1.5*float64(p.work)))
	return time.Duration(share * float64(left))
}

// noteWork records that the provider has worked for a part of a caller's total time.
func (p *patience) noteWork(worked, total time.Duration) {
	if total <= 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.work.add(min(1, float64(worked)/float64(total)))
}

// ofClients returns the longest wait for the client of a server, whose deadline is unknown.
func (p *patience) ofClients() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Now().Before(p.hurryEnd) {
		return hurriedMaxWait
	}
	return serverMaxWait
}

// noteClient records whether the client of ctx, if any, is still there at the end of its call.
func (p *patience) noteClient(ctx context.Context, waited time.Duration) {
	if waited <= hurriedMaxWait || !hasClient(ctx) {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !errors.Is(ctx.Err(), context.Canceled) {
		p.hangUps.add(0)
		return
	}
	p.hangUps.add(1)
	if p.hangUps > 0.5 {
		p.hurryEnd = time.Now().Add(hurryTime)
	}
}
