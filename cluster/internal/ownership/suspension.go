package ownership

import (
	"context"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/idle"
	"github.com/shoal-dev/shoal/internal/clock"
)

const (
	pulseInterval = 500 * time.Millisecond
	// maxPause is how long the process may stand still. The cluster gives the partitions of a
	// silent replica away no earlier.
	maxPause = time.Second
)

// pulseLoop notices a pause of the process or of the machine.
func (o *Ownership) pulseLoop(ctx context.Context) {
	wall := clock.From(ctx)
	for last, lastWall := time.Now(), wall.Wall(); ctx.Err() == nil; idle.Sleep(ctx, pulseInterval) {
		now, nowWall := time.Now(), wall.Wall()
		// The monotonic clock may stand still with the machine. The wall clock doesn't.
		if pause := max(now.Sub(last), nowWall.Sub(lastWall)); pause > maxPause {
			o.Log.Warn("this process stood still, and asks who owns its partitions", "time", pause)
			o.suspend()
		}
		last, lastWall = now, nowWall
		o.pulse.Store(max(o.Now(), 1))
	}
	o.pulse.Store(0)
}

// Suspended reports whether the process stood still for more than a second. Then the replica
// may have lost its partitions, and must not decide until pulseLoop has run.
func (o *Ownership) Suspended(now int64) bool {
	last := o.pulse.Load()
	return last != 0 && now-last > int64(maxPause)
}

// suspend ends all ownerships. The replica claims its partitions again, or hears about the next
// owners.
func (o *Ownership) suspend() {
	o.lock()
	defer o.mu.Unlock()
	o.metrics.Suspensions++
	for i := range o.partitions {
		o.update(i, o.Now(), func(p *partition, _ buckets) { p.handoff.Suspend() })
	}
	o.moves.Send()
}
