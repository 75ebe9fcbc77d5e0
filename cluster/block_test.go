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
