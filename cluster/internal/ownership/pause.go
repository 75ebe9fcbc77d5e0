package ownership

import (
	"context"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/idle"
	"github.com/shoal-dev/shoal/internal/clock"
)

const (
	watchdogInterval = 250 * time.Millisecond
	// maxPause is the longest pause after which the process may assume that it still owns its
	// partitions. The cluster waits at least this long before it takes over from a silent replica.
	maxPause = time.Second
)

// watchdogLoop notices a pause of the process or of the machine, and expires old routes.
func (o *Ownership) watchdogLoop(ctx context.Context) {
	defer o.lastAlive.Store(0)
	for ; ctx.Err() == nil; idle.Sleep(ctx, watchdogInterval) {
		now := o.Now()
		if o.Suspended(now) {
			o.Log.Warn("this process was paused, and is checking whether it still owns its partitions", "duration", now.Sub(o.lastAliveAt()))
			o.resume()
			continue
		}
		o.lastAlive.Store(int64(max(now, 1)))
		if hasSettled := o.ExpireRoutes(now, o.SilentSince); hasSettled {
			// Use another goroutine, because a long wait for the lock would delay the update of
			// lastAlive, and look like a pause of the process.
			o.Go("repeating drops", o.repeatDrops)
		}
	}
}

// Suspended reports whether the process was paused, that is, whether the update of lastAlive is
// more than maxPause late.
//
// A's machine is paused for a minute, and B takes over. When A wakes up, its waiting requests may
// run before watchdogLoop does, and would be decided from stale buckets. So each request checks
// lastAlive itself, and A decides nothing as an owner until resume has run.
func (o *Ownership) Suspended(now clock.Instant) bool {
	last := o.lastAliveAt()
	return last != 0 && now.Sub(last) > watchdogInterval+maxPause
}

// RecordAlive lets a request record that the process is running, so that overload isn't mistaken
// for a pause. Under overload, watchdogLoop can be seconds late while requests keep running. They
// prove that the machine is up and the port is open, so no member has taken over.
func (o *Ownership) RecordAlive(now clock.Instant) {
	last := o.lastAliveAt()
	isLate := last != 0 && now.Sub(last) > watchdogInterval
	if isLate && !o.Suspended(now) {
		o.lastAlive.CompareAndSwap(int64(last), int64(now))
	}
}

// lastAliveAt returns when the process was last seen running, or 0 if watchdogLoop isn't running.
func (o *Ownership) lastAliveAt() clock.Instant { return clock.Instant(o.lastAlive.Load()) }

// resume ends a suspension. If only the process was paused, the kernel has kept its port open. The other
// replicas have then kept it as a member, and it still owns its partitions. If the whole machine was
// paused, the members may have taken over. Then its partitions become uncertain, and are claimed again or
// given to their new owners.
func (o *Ownership) resume() {
	hasStayed := o.HasStayedMember()
	o.mu.Lock()
	defer o.mu.Unlock()
	o.suspensions++
	if !hasStayed {
		o.table.Suspend(o.Now())
		o.movesDue.Send()
	}
	o.lastAlive.Store(int64(o.Now()))
	o.announceArrival()
}
