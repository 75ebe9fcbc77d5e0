package main

import (
	"context"
	"fmt"
	"time"

	"github.com/shoal-dev/shoal/test/processes/child"
)

// callAll calls a method without a result in several replicas at the same time.
func callAll[A any](ps []*child.Process, method string, argument func(i int) A) error {
	_, err := child.CallAll[A, child.None](ps, method, argument)
	return err
}

// same gives all processes the same argument.
func same[A any](a A) func(int) A { return func(int) A { return a } }

// statuses returns the status of each process.
func statuses(ps []*child.Process) ([]Status, error) {
	return child.CallAll[child.None, Status](ps, "Status", same(child.None{}))
}

// patience is the longest time for waitFor.
const patience = time.Minute

// waitFor waits until done returns true for the statuses.
func waitFor(ctx context.Context, what string, ps []*child.Process, done func([]Status) bool) error {
	for began := time.Now(); ; {
		all, err := statuses(ps)
		switch {
		case err != nil:
			return err
		case done(all):
			return nil
		case time.Since(began) > patience:
			return fmt.Errorf("after %v this is still not true: %s", patience, what)
		}
		if err := pause(ctx, 20*time.Millisecond); err != nil {
			return err
		}
	}
}

func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}
