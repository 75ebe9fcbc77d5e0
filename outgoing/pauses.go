package outgoing

import (
	"sync"
	"time"
)

// pauses has the pauses that the Limiter hasn't confirmed: their block is under way, or has failed.
// The zero value is ready for use.
type pauses struct {
	mu   sync.Mutex
	ends map[string]time.Time // by key
}

// add notes a pause. Of two pauses the longer one stays. Call remove when the pause is confirmed or over.
func (p *pauses) add(key string, end time.Time) (remove func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ends == nil {
		p.ends = map[string]time.Time{}
	}
	if end.After(p.ends[key]) {
		p.ends[key] = end
	}
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.ends[key].Equal(end) {
			delete(p.ends, key)
		}
	}
}

// end returns the end of the key's pause, or the zero Time.
func (p *pauses) end(key string) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.ends[key]
}
