//go:build !unix

package main

import "time"

// cpuTime returns 0, because only Unix has getrusage. The tests only log the result.
func cpuTime() time.Duration { return 0 }
