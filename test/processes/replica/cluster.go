package replica

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/promise"
	"github.com/shoal-dev/shoal/ring"
	"github.com/shoal-dev/shoal/test/processes/child"
)

const (
	// WaitTimeout is the longest wait for a state. It is much longer than a busy machine needs.
	WaitTimeout  = 3 * time.Minute
	pollInterval = 20 * time.Millisecond
)

// Start starts a process with a node, and returns the address for Config.Seeds. The end of ctx
// kills the process.
func Start(ctx context.Context, c Config, o child.Options) (p *child.Process, address string, err error) {
	p, err = child.StartWith(ctx, c.Name, o)
	if err != nil {
		return nil, "", err
	}
	address, err = child.Call[Config, string](p, "Start", c)
	if err != nil {
		p.Kill()
		return nil, "", err
	}
	return p, address, nil
}

// Leave closes the node, and ends the process.
func Leave(p *child.Process) error {
	if err := child.Do(p, "Close", child.None{}); err != nil {
		return err
	}
	return p.End()
}

// States returns the state of each replica.
func States(ps ...*child.Process) ([]State, error) {
	return child.CallAll[child.None, State](ps, "State", child.Same(child.None{}))
}

// Await waits until check, such as Settled, returns nil for the states of the replicas.
func Await(check func([]State) error, ps ...*child.Process) error {
	pause := pollInterval * time.Duration(1+len(ps)*len(ps)/20) // each state lists all members
	for began := time.Now(); ; time.Sleep(pause) {
		states, err := States(ps...)
		if err != nil {
			return err
		}
		err = check(states)
		if err == nil {
			return nil
		}
		if time.Since(began) > WaitTimeout {
			return fmt.Errorf("after %v: %w", WaitTimeout, err)
		}
	}
}

// Agreed returns nil if the replicas see exactly each other, and assign the partitions alike.
func Agreed(states []State) error {
	var want []string
	for _, s := range states {
		want = append(want, s.Status.Name)
	}
	slices.Sort(want)
	for _, s := range states {
		var got []string
		for _, m := range s.Status.Members {
			got = append(got, m.Name)
			if m.Leaving {
				return fmt.Errorf("%s sees %s leaving", s.Status.Name, m.Name)
			}
		}
		if !slices.Equal(got, want) {
			return fmt.Errorf("%s sees %q, want %q", s.Status.Name, got, want)
		}
		if s.Status.TableHash != states[0].Status.TableHash {
			return fmt.Errorf("%s and %s have different tables", s.Status.Name, states[0].Status.Name)
		}
	}
	return nil
}

// Settled returns nil if the replicas agree and are ready, no partition is moving, and the standbys
// have all changes but the latest.
func Settled(states []State) error {
	if err := Agreed(states); err != nil {
		return err
	}
	owned := 0
	for _, s := range states {
		o := s.Status.Ownership
		moving := o.Sending+o.Uncertain > 0
		if !s.Ready || moving || s.CopyLag > 2*promise.CopyDelay {
			return fmt.Errorf("%s has not settled: ready %t, %+v", s.Status.Name, s.Ready, o)
		}
		owned += o.Owned
	}
	if owned != ring.Partitions {
		return fmt.Errorf("the replicas own %d of %d partitions", owned, ring.Partitions)
	}
	return nil
}

// AtRest returns nil if the replicas have settled, and every charge is reported and copied. Under
// load that is rarely so.
func AtRest(states []State) error {
	for _, s := range states {
		if o := s.Status.Ownership; s.CopyLag > 0 || o.Unreported > 0 {
			return fmt.Errorf("%s has not passed on all charges: %+v", s.Status.Name, o)
		}
	}
	return Settled(states)
}

// Ledger has the tokens that some keys have left, at one moment.
type Ledger []int64

// ReadLedger asks the owners of the keys, through the replica p.
func ReadLedger(p *child.Process, k Keys) (Ledger, error) {
	return child.Call[Keys, []int64](p, "Remaining", k)
}

// ChargeAll lets the replicas together take tokens from each key, and returns the ledger once they
// are at rest. A request that is late may be charged twice, so a key can have less left than
// expected.
func ChargeAll(k Keys, tokens int64, ps ...*child.Process) (Ledger, error) {
	err := child.DoAll(ps, "Charge", func(i int) Charge {
		from, to := k.Count*i/len(ps), k.Count*(i+1)/len(ps)
		return Charge{Keys{k.Limit, k.First + from, to - from}, tokens}
	})
	if err != nil {
		return nil, err
	}
	if err := Await(AtRest, ps...); err != nil {
		return nil, err
	}
	ledger, err := ReadLedger(ps[0], k)
	if err != nil {
		return nil, err
	}
	if most := k.Rule().Limits()[0].Capacity() - tokens; slices.Max(ledger) > most {
		return nil, fmt.Errorf("a key has %d tokens left after a charge, want at most %d", slices.Max(ledger), most)
	}
	return ledger, nil
}

// Forgotten counts the keys that have more than bound tokens more in a later ledger. The limit must
// give no token back in between.
func (l Ledger) Forgotten(later Ledger, bound int64) (keys int) {
	for i := range l {
		if later[i]-l[i] > bound {
			keys++
		}
	}
	return keys
}
