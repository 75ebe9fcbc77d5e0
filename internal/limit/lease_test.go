package limit

import (
	"testing"
	"time"
)

func TestLeaseTerm(t *testing.T) {
	for spec, want := range map[Spec]time.Duration{
		{Count: 5000, Per: 1e9, Burst: 5000}:                  10 * time.Millisecond,
		{Count: 60_000, Per: 60e9, Burst: 60_000}:             50 * time.Millisecond,
		{Count: 4999, Per: 1e9, Burst: 4999}:                  0,
		{Count: 59_000, Per: 60e9, Burst: 59_000}:             0,
		{Count: 1e6, Per: 1e9, Burst: 99_000}:                 0,
		{Kind: LeakyBucket, Count: 1e6, Per: 1e9, Burst: 1e6}: 0,
	} {
		if got := time.Duration(newGCRA(spec).LeaseTerm); got != want {
			t.Errorf("%+v: %v, want %v", spec, got, want)
		}
	}
}
