package ownership

import (
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
)

// checkMinimum keeps TooFew up to date while no partition is active.
func (o *Ownership) checkMinimum(now clock.Instant) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.table.CheckMinimum(now)
}

// shortageTime is how long too few replicas are normal, as while all of them start or stop.
const shortageTime = 10 * time.Second

// shortageLog is what the log knows about a lack of replicas.
type shortageLog struct {
	since    clock.Instant // 0 while there are enough
	isLogged bool
}

func (o *Ownership) logShortage(s shortageLog, now clock.Instant) shortageLog {
	switch {
	case !o.TooFew():
		if s.isLogged {
			o.Log.Info("enough replicas answer again", "MinReplicas", o.MinReplicas)
		}
		return shortageLog{}
	case s.since == 0:
		s.since = now
	case !s.isLogged && now.Sub(s.since) >= shortageTime:
		s.isLogged = true
		o.Log.Warn("fewer replicas answer than Config.MinReplicas, so the failure policies decide for keys whose counts are elsewhere; check the seeds, the secret and the network, or start more replicas", "MinReplicas", o.MinReplicas)
	}
	return s
}
