package outgoing

import (
	"maps"
	"sync"
	"time"
)

// maxPauses bounds the number of keys in a pauseTable. If the table is full, a further key's pause holds
// back other calls only once the key's owner has blocked the key.
const maxPauses = 1024

// pauseTable holds the pauses that providers have asked for, and that a key's owner may not know of,
// because the call of Limiter.Block is in flight or has failed. Without the table, this replica would
// keep sending to the provider meanwhile. The zero value is ready for use, and safe for concurrent use.
type pauseTable struct {
	mu   sync.Mutex
	ends map[string]time.Time // end of each key's pause
}

// add records that key is paused until end, unless it is already paused for longer. Call remove
// once the key's owner has confirmed the pause.
func (p *pauseTable) add(key string, end time.Time) (remove func()) {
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

// end returns when the key's pause ends, possibly in the past, or the zero Time if there is none.
func (p *pauseTable) end(key string) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.ends[key]
}
