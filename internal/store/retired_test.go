package store_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
)

func TestRetiredCopyExpires(t *testing.T) {
	const expiry, size = clock.Instant(5 * time.Minute), 1 << 16
	s := newStore(0)
	s.Retire(7, make([]byte, size), 0, expiry/2) // a leaver has passed it on
	again := s.Sweep(expiry - 1)
	if _, ok := s.Retired(7, expiry-1); !ok || again == 0 || s.Stats().Bytes < size {
		t.Errorf("before the expiry: kept is %t, next sweep after %v, %+v", ok, again, s.Stats())
	}
	_, ok := s.Retired(7, expiry)
	if again := s.Sweep(expiry); ok || again != 0 || s.Stats().Bytes >= size {
		t.Errorf("at the expiry: kept is %t, next sweep after %v, %+v", ok, again, s.Stats())
	}
}

func TestRetiredCopiesYieldTheirMemory(t *testing.T) {
	const maxBytes = 1 << 20
	s, rule := newStore(maxBytes), newRule(t, 0, tokenBucket(10, day))
	for partition := range partitions {
		s.Retire(partition, make([]byte, 2*maxBytes/partitions), 0, 0)
	}
	for i := range 12_000 {
		if stats := s.Stats(); stats.Bytes > maxBytes || stats.Bytes < maxBytes*9/10 || stats.Shared > 0 {
			t.Fatalf("with %d keys: %+v, want a bucket for each, and copies in the rest of the memory", i, stats)
		}
		take(t, s, rule, fmt.Sprint(i), 1, 0)
	}
}

func TestRetiredCopiesYieldToGrowingLogs(t *testing.T) {
	const maxBytes = 1 << 20
	s, rule := newStore(maxBytes), newRule(t, 0, longLog)
	takeFromEach(t, s, rule, 50, 1)
	for partition := range partitions {
		s.Retire(partition, make([]byte, maxBytes/partitions), 0, 0)
	}
	takeFromEach(t, s, rule, 50, 900)
	if stats := s.Stats(); stats.Bytes > maxBytes || stats.Overflow > 0 {
		t.Errorf("Stats() = %+v, want room for all logs within MaxBytes", stats)
	}
}
