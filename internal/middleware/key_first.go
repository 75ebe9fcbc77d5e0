package middleware

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
)

// ErrKeyType is an ErrNoKey whose cause is in the service, not in the request.
var ErrKeyType = fmt.Errorf("%w", ErrNoKey)

// maxMisses is the number of requests after which a function without any key seems to be wrong.
const maxMisses = 1000

// FirstOf uses the first function that has a key for the request. The key begins with the place of the
// function. contextOf returns the context of a request, which leads to the log of the service.
func FirstOf[K ~func(R) (string, error), R any](keys []K, contextOf func(R) context.Context) K {
	histories := make([]history, len(keys))
	return func(r R) (text string, err error) {
		for i, key := range keys {
			text, err = KeyOf(key, r)
			if errors.Is(err, ErrExempt) {
				break
			}
			if i < len(keys)-1 && histories[i].isNewMistake(err) { // the limit logs the last error
				logOf[R](contextOf(r)).Warn("shoal: a key function in FirstOf fails, or has never found a key; check the function, and return ErrNoKey for a request without a key", "place", i, "error", err)
			}
			if err == nil {
				return placedKey(i, text), nil
			}
		}
		return "", err
	}
}

// logOf returns the log of the limit that has called a key function with the context ctx.
func logOf[R any](ctx context.Context) *slog.Logger {
	if q := From[R](ctx); q != nil {
		return q.service.Log()
	}
	return slog.Default()
}

// history has the results of one key function.
type history struct {
	hadKey, reported atomic.Bool
	misses           atomic.Int64 // before the first key
}

// isNewMistake notes the result of a call, and is true once at most.
func (h *history) isNewMistake(err error) bool {
	if err == nil && !h.hadKey.Load() { // a write for each request would slow down other cores
		h.hadKey.Store(true)
	}
	if err == nil || h.reported.Load() {
		return false
	}
	hasFailed := !errors.Is(err, ErrNoKey) || errors.Is(err, ErrKeyType)
	findsNothing := !h.hadKey.Load() && h.misses.Add(1) >= maxMisses
	return (hasFailed || findsNothing) && !h.reported.Swap(true)
}
