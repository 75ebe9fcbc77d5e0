//go:build !linux

package clock

import "time"

// machineSuspended returns 0. Where Go's monotonic clock stops during a suspension, as on macOS,
// the suspension looks like a step of the wall clock.
func machineSuspended() time.Duration { return 0 }
