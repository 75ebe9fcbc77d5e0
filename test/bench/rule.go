package main

import (
	"fmt"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// All requests have the same limit: one token in benchInterval, and a burst that is never reached.
// A bucket is full, and removed, only benchInterval after its last request.
const (
	benchInterval = 30 * time.Second
	benchSlack    = 1000
	benchBurst    = 100_000_000
)

func benchRule(slack int64) *bucket.Rule {
	return bucket.MustRule("bench", fmt.Sprintf("1 per %.0f seconds burst %d", benchInterval.Seconds(), benchBurst), bucket.WithSlack(slack))
}
