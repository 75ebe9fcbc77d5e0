package store

import (
	"sync"
	"sync/atomic"
	"testing"

	"github.com/shoal-dev/shoal/internal/limit"
)

// partOf returns a limit of count tokens in a second.
func partOf(count int64) *limit.Part {
	return &limit.Part{Spec: limit.Spec{Count: count, Per: 1e9, Burst: count}}
}

func TestNumbersOfSpecsAreUsedAgain(t *testing.T) {
	s := newSpecs(0)
	a, b := s.acquire(partOf(1), new(atomic.Int64)), s.acquire(partOf(2), new(atomic.Int64))
	if a == b || a == 0 || b == 0 || s.acquire(partOf(1), new(atomic.Int64)) != a || s.at(b).Spec.Count != 2 {
		t.Fatalf("acquire(two Specs) = %d, %d; want distinct, nonzero, stable numbers", a, b)
	}
	s.release(a)
	if c := s.acquire(partOf(3), new(atomic.Int64)); c == a {
		t.Error("a number is used again, though one entry still has it")
	}
	s.release(a)
	if c := s.acquire(partOf(4), new(atomic.Int64)); c != a || s.at(a).Spec.Count != 4 {
		t.Errorf("got number %d, want %d again", c, a)
	}
}

func TestConcurrentSpecs(t *testing.T) {
	s := newSpecs(0)
	var entries sync.WaitGroup
	for i := range int64(4) {
		entries.Go(func() {
			for k := range int64(2000) {
				count := (i+k)%5 + 1
				number := s.acquire(partOf(count), new(atomic.Int64))
				if got := s.at(number).Spec.Count; got != count {
					t.Errorf("Spec %d has the number of Spec %d", count, got)
				}
				s.release(number)
			}
		})
	}
	entries.Wait()
	if len(s.index) != 0 || len(*s.list.Load()) > 6 {
		t.Errorf("%d Specs are left, %d numbers are in use", len(s.index), len(*s.list.Load()))
	}
}
