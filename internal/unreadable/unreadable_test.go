package unreadable

import (
	"errors"
	"fmt"
	"testing"
)

func TestSplit(t *testing.T) {
	first, second, failure := errors.New("first"), errors.New("second"), errors.New("failure")
	var three Items
	for _, cause := range []error{nil, first, Items{2, second}} {
		three.Add(cause)
	}
	for _, tt := range []struct {
		err     error
		skipped Items
		others  error
	}{
		{Items{}.Err(), Items{}, nil},
		{failure, Items{}, failure},
		{three.Err(), Items{3, first}, nil},
		{fmt.Errorf("wrapped: %w", three), Items{3, first}, nil},
		{errors.Join(One(second), errors.Join(failure, three)), Items{4, second}, failure},
	} {
		if skipped, others := Split(tt.err); skipped != tt.skipped || !errors.Is(others, tt.others) {
			t.Errorf("Split(%v) = %v, %v; want %v, %v", tt.err, skipped, others, tt.skipped, tt.others)
		}
	}
}
