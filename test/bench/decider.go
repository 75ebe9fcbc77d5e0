package main

import (
	"fmt"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/opaque"
	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/ring"
)

// All requests have the same limit: one token in benchInterval, and a burst that is never reached. A
// bucket is full, and removed, only benchInterval after its last request.
const (
	benchInterval = 30 * time.Second
	benchBurst    = 100_000_000
)

func benchRule() *bucket.Rule {
	return bucket.MustRule("bench", fmt.Sprintf("1 per %.0f seconds burst %d", benchInterval.Seconds(), benchBurst))
}

// decider makes and decides requests like a cluster.Node, for the systems without a cluster. The
// store owns all partitions.
type decider struct {
	rule      *limit.Rule
	nameHash  *[2]uint64
	digestKey store.Key
	store     *store.Store
	started   time.Time
}

func newDecider() decider {
	rule := benchRule()
	d := decider{opaque.Rule(rule).Compiled, &opaque.Rule(rule).NameHash, store.Key{}, store.New(store.Config{}), time.Now()}
	for p := range ring.Partitions {
		d.store.Own(p, 0)
	}
	return d
}

// now returns the time since the start in nanoseconds.
func (d *decider) now() int64 { return int64(time.Since(d.started)) }

func (d *decider) request(key string) store.Request {
	return store.Request{Rule: d.rule, Digest: d.digestKey.Digest(d.nameHash, key), Tokens: 1}
}
