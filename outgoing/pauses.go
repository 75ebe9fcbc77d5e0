package outgoing

import (
	"maps"
	"sync"
	"time"
)

// maxPauses bounds the keys in pauses. The pause of a further key holds back only the call that was
// refused.
const maxPauses = 1024

// pauses holds the pauses that a key's owner may not know of, because their block is under way or
// has failed. The zero value is ready for use.
type pauses struct {
	mu   sync.Mutex
	ends map[string]time.Time // by key
}

// add notes a pause. Of two pauses the longer one stays. Call remove when the pause is confirmed.
func (p *pauses) add(key string, end time.Time) (remove func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ends == nil {
		p.ends = map[string]time.Time{}
	}
	if len(p.ends) == maxPauses {
		now := time.Now()
		maps.DeleteFunc(p.ends, func(_ string, end time.Time) bool { return !end.After(now) })
	}
	known, isKnown := p.ends[key]
	hasRoom := isKnown || len(p.ends) < maxPauses
	if hasRoom && end.After(known) {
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

// end returns the end of the key's pause, which may be over, or the zero Time.
func (p *pauses) end(key string) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.ends[key]
}
