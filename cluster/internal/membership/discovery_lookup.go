package membership

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"
)

// A lookup is a DNS query or a call of Config.Discover. It can outlast the search that started it,
// and a later search then takes its result.
//
// Suppose that the first of two name servers is silent, so each lookup takes 5 s. If a search
// canceled its lookups after lookupWaitTimeout, none would ever succeed. No new replica would find
// the cluster, and the next deploy would reset all counts. If a search waited longer instead, one
// silent name would delay the joins of all other seeds, and Close.

// lookupWaitTimeout is how long a search waits for each of Config.Discover, Seeds and Advertise.
const lookupWaitTimeout = 2 * time.Second

// errUnanswered means that the first lookup of a name is still running, or that its latest lookup
// has timed out. In both cases the name may be correct.
var errUnanswered = errors.New("no answer")

// errRetrying means that the latest lookup of a name found no address, and the next one is still
// running. It differs from errUnanswered so that the log doesn't blame slow DNS for a wrong name.
var errRetrying = errors.New("trying again")

// mayFindMore reports whether an error of lookups means that an answer may still come.
func mayFindMore(err error) bool { return errors.Is(err, errUnanswered) || errors.Is(err, errRetrying) }

// lookups runs at most one lookup at a time for each name, and keeps the latest result. It is safe
// for concurrent use.
type lookups[T any] struct {
	owner   *Membership // its Close cancels the lookups, and waits for their goroutines
	timeout time.Duration
	find    func(ctx context.Context, name string) ([]T, error) // must return when ctx ends

	mu     sync.Mutex // guards byName and its entries
	byName map[string]*lookupEntry[T]
}

type lookupEntry[T any] struct {
	state  lookupState
	done   chan struct{} // closed when the current lookup finishes
	found  []T
	err    error
	isUsed bool // a search has asked for the name since the last forgetUnused
}

type lookupState uint8

const (
	lookupIdle     lookupState = iota // the next search starts a lookup
	lookupRunning                     // searches get the previous result meanwhile
	lookupFinished                    // the next search takes the new result without waiting
)

func newLookups[T any](owner *Membership, timeout time.Duration, find func(context.Context, string) ([]T, error)) *lookups[T] {
	return &lookups[T]{owner: owner, timeout: timeout, find: find, byName: map[string]*lookupEntry[T]{}}
}

// latest waits until a lookup of name has finished or wait ends, and returns the latest result. The
// end of wait doesn't cancel the lookup.
func (l *lookups[T]) latest(wait context.Context, name string) ([]T, error) {
	e, done := l.startIfIdle(name)
	select {
	case <-done:
	case <-wait.Done():
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if e.state == lookupFinished {
		e.state = lookupIdle
	}
	foundNothing := len(e.found) == 0 && !errors.Is(e.err, errUnanswered)
	if e.state == lookupRunning && foundNothing {
		return nil, errors.Join(e.err, fmt.Errorf("%s: %w", name, errRetrying))
	}
	return slices.Clone(e.found), e.err
}

func (l *lookups[T]) startIfIdle(name string) (e *lookupEntry[T], done <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e = l.byName[name]
	if e == nil {
		e = &lookupEntry[T]{err: fmt.Errorf("%s: %w yet", name, errUnanswered)}
		l.byName[name] = e
	}
	e.isUsed = true
	if e.state == lookupIdle {
		e.state, e.done = lookupRunning, make(chan struct{})
		l.owner.run("looking up addresses", func() {
			found, err := l.lookUp(name)
			l.finish(e, found, err)
		})
	}
	return e, e.done
}

// lookUp calls find, and reports a timeout as errUnanswered.
func (l *lookups[T]) lookUp(name string) ([]T, error) {
	ctx, cancel := context.WithTimeout(l.owner.ctx, l.timeout)
	defer cancel()
	began := time.Now()
	found, err := l.find(ctx, name)
	if isUnanswered(err, time.Since(began)) {
		err = fmt.Errorf("%s: %w: %w", name, errUnanswered, err)
	}
	return found, err
}

func (l *lookups[T]) finish(e *lookupEntry[T], found []T, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e.state, e.found, e.err = lookupFinished, found, err
	close(e.done)
}

// forgetUnused drops the names that no search has asked for since the previous call, unless their
// lookup is still running. The names from Config.Discover and SRV records change with each deploy.
func (l *lookups[T]) forgetUnused() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for name, e := range l.byName {
		if !e.isUsed && e.state != lookupRunning {
			delete(l.byName, name)
		}
		e.isUsed = false
	}
}

// isUnanswered reports whether a lookup failed because it gave up waiting for an answer.
func isUnanswered(err error, took time.Duration) bool {
	if errors.Is(err, context.DeadlineExceeded) {
		return true
	}
	dnsErr, ok := errors.AsType[*net.DNSError](err)
	if !ok {
		return false
	}
	// libc and DNS caches report their timeouts as temporary failures. Some name servers reject a
	// wrong name with the same error, but they do so at once.
	isSlowFailure := dnsErr.IsTemporary && took >= lookupWaitTimeout
	return dnsErr.IsTimeout || isSlowFailure
}
