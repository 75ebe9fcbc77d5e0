//go:build !linux

package testbed

import (
	"errors"
	"time"
)

// ProcessCPU fails, because only Linux tells the CPU time of another process.
func ProcessCPU(int) (time.Duration, error) { return 0, errors.New("the benchmark needs Linux") }
