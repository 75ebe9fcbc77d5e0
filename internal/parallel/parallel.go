// Package parallel makes the calls of one request concurrently. Each call may wait for another
// replica, and those delays should not add up.
package parallel

import "sync"

// For calls f concurrently for 0 to n-1, and waits for all calls. The call for 0 runs in the
// caller's goroutine.
func For(n int, f func(i int)) {
	switch n {
	case 0:
	case 1:
		f(0)
	default:
		var others sync.WaitGroup
		for i := 1; i < n; i++ {
			others.Go(func() { f(i) })
		}
		f(0)
		others.Wait()
	}
}

// ForAtMost is like [For], but has at most width calls running. width must be positive.
func ForAtMost(width, n int, f func(i int)) {
	For(min(width, n), func(first int) {
		for i := first; i < n; i += width {
			f(i)
		}
	})
}

// Each calls f for each item, as [For] does.
func Each[T any](items []T, f func(T)) {
	if len(items) > 0 { // saves most requests the allocation of the closure
		For(len(items), func(i int) { f(items[i]) })
	}
}

// Run calls all the functions concurrently, and waits for them, as [For] does.
func Run(calls []func()) { Each(calls, func(call func()) { call() }) }
