package httpapi

import (
	"sync"

	"github.com/shoal-dev/shoal/bucket"
)

// defaultMaxWaiters is the default of Options.MaxWaiters.
const defaultMaxWaiters = 2048

// freePlacesPerWaiter divides the places of Options.MaxWaiters among keys. Each waiting call takes one place.
// A further caller may wait for a key only if more than this many places are free for each caller that
// already waits for that key. So one key gets about a fifth of the places: of 2,048, it stops at 410, when
// 1,638 are free. Busy keys thus leave room for quiet ones.
const freePlacesPerWaiter = 4

// waiters bounds the calls that wait, each of which may keep a connection. It is safe for concurrent use.
type waiters struct {
	mu    sync.Mutex
	free  int
	byKey map[waiterKey]int
}

type waiterKey struct{ rule, key string }

// join takes a place for a caller, until leave is called. ok is false if the key may have no further waiter.
func (ws *waiters) join(rule *bucket.Rule, key string) (leave func(), ok bool) {
	k := waiterKey{rule.Name(), key}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if ws.byKey[k]*freePlacesPerWaiter >= ws.free {
		return nil, false
	}
	ws.free--
	ws.byKey[k]++
	return func() { ws.leave(k) }, true
}

func (ws *waiters) leave(k waiterKey) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.free++
	ws.byKey[k]--
	if ws.byKey[k] == 0 {
		delete(ws.byKey, k)
	}
}
