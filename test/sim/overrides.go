package sim

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/promise"
)

// During each burst of events, operators make and end overrides at any replica.

const (
	// agreeTimeout is the time after the cluster has settled in which the replicas must agree about
	// the overrides.
	agreeTimeout = time.Second
	// overridden is the name of the operators' rule.
	overridden = "overridden"
	// operatorActions bounds the actions in one round.
	operatorActions = 8
)

func (r *round) startOperators() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	random := rand.New(rand.NewPCG(r.random.Uint64(), 0))
	var operators sync.WaitGroup
	operators.Go(func() {
		for range operatorActions {
			if serving := r.serving(); len(serving) > 0 {
				operate(ctx, serving[random.IntN(len(serving))], random)
			}
			select {
			case <-time.After(time.Duration(random.Int64N(int64(2 * time.Second)))):
			case <-ctx.Done():
				return
			}
		}
	})
	return func() { cancel(); operators.Wait() }
}

// operate makes an override or ends one. The replica may have been closed meanwhile, so errors are
// normal.
func operate(ctx context.Context, p *process, random *rand.Rand) {
	if inForce := slices.Sorted(maps.Keys(p.overridesInForce())); len(inForce) > 0 && random.IntN(3) == 0 {
		_, _ = p.EndOverride(ctx, inForce[random.IntN(len(inForce))], "an operator")
		return
	}
	lasts := []time.Duration{2 * time.Second, bucket.Month}[random.IntN(2)]
	_, _ = p.Override(ctx, cluster.Override{
		Rule: overridden, Key: fmt.Sprint(random.IntN(4)), Change: fmt.Sprint(2+random.IntN(99), "/day"),
		Until: p.Clock.Wall().Add(lasts), By: "an operator",
	})
}

// overridesInForce returns the operators' overrides by their IDs.
func (p *process) overridesInForce() map[string]cluster.OverrideInfo {
	inForce := map[string]cluster.OverrideInfo{}
	for _, o := range p.Overrides() {
		if o.Rule == overridden && o.Ended.IsZero() {
			inForce[o.ID] = o
		}
	}
	return inForce
}

// checkOverrides checks that all replicas have the same overrides, and decide by them. One whose
// end all have known must not be back.
func (r *round) checkOverrides() {
	if slices.ContainsFunc(r.faults, r.mayLoseOverrides) {
		clear(r.ended)
	}
	rule, tables, ended := bucket.MustRule(overridden, "1/day"), map[string]bool{}, map[string]bool{}
	for _, p := range r.serving() {
		var lasting []string // short ones end by each replica's own clock
		inForce, latest := p.overridesInForce(), map[string]int64{}
		for _, o := range p.Overrides() {
			if _, isInForce := inForce[o.ID]; !isInForce {
				ended[o.ID] = o.EndedBy != ""
				continue
			}
			if r.ended[o.ID] || !p.Clock.Wall().Before(o.Until) {
				r.violate(Overridden, "%s has an override that has ended: %+v", p.Name(), o)
			}
			if o.Until.Sub(o.Created) > bucket.Week {
				lasting = append(lasting, o.ID)
			}
			latest[o.Digest] = bucket.MustRule(overridden, o.Change).Capacity()
		}
		for key := range 4 {
			want := max(1, latest[p.Locate(rule, fmt.Sprint(key)).Digest])
			if got := p.InForce(rule, fmt.Sprint(key)); got.Capacity() != want {
				r.violate(Overridden, "%s has %v for key %d, not %d a day", p.Name(), got, key, want)
			}
		}
		tables[fmt.Sprint(lasting)] = true
	}
	if len(tables) > 1 {
		r.violate(Overridden, "%v after the cluster has settled, the replicas have these overrides: %v", agreeTimeout, slices.Collect(maps.Keys(tables)))
	}
	maps.Copy(r.ended, ended)
}

// mayLoseOverrides reports whether a fault ends all replicas, so that the end of an override may be
// in no snapshot.
func (r *round) mayLoseOverrides(f *fault) bool {
	return f.situation == promise.CopiesLost && (!f.is(closeAll) || r.hasStorageFailed())
}

func (r *round) hasStorageFailed() bool { return slices.ContainsFunc(r.faults, (*fault).isStorage) }
