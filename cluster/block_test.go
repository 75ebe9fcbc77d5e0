package cluster

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// Acquire blocks no key, so the error must not recommend it.
func TestBlockUnderAConcurrencyLimit(t *testing.T) {
	const remedy = "use an Override"
	err := start(t, Config{}).Block(t.Context(), bucket.MustRule("jobs", "2 concurrent"), "ann", time.Hour)
	if !errors.Is(err, bucket.ErrNotRateLimit) || !strings.Contains(err.Error(), remedy) || strings.Contains(err.Error(), "Acquire") {
		t.Errorf("got %v, want an ErrNotRateLimit that says %q", err, remedy)
	}
}

func TestBlockDurations(t *testing.T) {
	node, rule := start(t, Config{}), bucket.MustRule("api", "10/minute")
	for d, isValid := range map[time.Duration]bool{
		time.Millisecond: true, 366 * bucket.Day: true,
		-time.Second: false, 3600: false, time.Millisecond - 1: false, 366*bucket.Day + 1: false,
	} {
		err := node.Block(t.Context(), rule, "ann", d)
		if (err == nil) != isValid || err != nil && !strings.Contains(err.Error(), "time.Second") {
			t.Errorf("Block(%v) = %v; want it to be valid: %t, or else an error that names the unit", d, err, isValid)
		}
	}
}

// A pause that was computed as 0 must not lift a ban.
func TestOnlyUnblockEndsABlock(t *testing.T) {
	node, rule := start(t, Config{}), bucket.MustRule("api", "10/minute")
	if err := node.Block(t.Context(), rule, "ann", time.Hour); err != nil {
		t.Fatal(err)
	}
	if err := node.Block(t.Context(), rule, "ann", 0); err == nil || !strings.Contains(err.Error(), "Unblock") {
		t.Errorf("Block(0) = %v, want an error that names Unblock", err)
	}
	if d, _ := node.Take(t.Context(), rule, "ann", 1); d.Reason != bucket.ByBlock {
		t.Errorf("after Block(0), Take() = %+v; want a denial by the block", d)
	}
	if err := node.Unblock(t.Context(), rule, "ann"); err != nil {
		t.Fatal(err)
	}
	if d, _ := node.Take(t.Context(), rule, "ann", 1); !d.Allowed {
		t.Errorf("after Unblock, Take() = %+v; want it to be allowed", d)
	}
}
