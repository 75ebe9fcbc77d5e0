//go:build !linux

package main

import (
	"errors"
	"io"
	"time"
)

var errLinux = errors.New("the benchmark needs Linux, for its timer and for the CPU times of other processes")

func openTicks(time.Duration) (io.ReadCloser, error) { return nil, errLinux }
func machineCPU() (time.Duration, error)             { return 0, errLinux }
func pin() error                                     { return errLinux }
