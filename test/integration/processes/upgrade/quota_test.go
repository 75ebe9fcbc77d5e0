//go:build nightly

package upgrade

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/test/processes/child"
	"github.com/shoal-dev/shoal/test/processes/earlier"
	"github.com/shoal-dev/shoal/test/processes/replica"
)

// Three replicas of this build import the same counts at once, and an owner of the earlier commit has a
// quarter of the keys.
func TestQuotasAtEarlierCommit(t *testing.T) {
	const customers = 200
	old := start(t, replica.Config{Name: "old"}, child.Options{Program: earlier.Test(t, "replica_test.go")})
	var importers [3]replica.Server
	for i := range importers {
		config := replica.Config{Name: fmt.Sprint("new-", i), Seeds: []string{old.gossip}, RequestTimeout: 5 * time.Second, LogLevel: replica.Quiet}
		must(t, importers[i].Start(config, new(string)))
		defer importers[i].Node.Close()
	}
	must(t, replica.Await(func(states []replica.State) error {
		for i := range importers {
			var state replica.State
			must(t, importers[i].State(child.None{}, &state))
			states = append(states, state)
		}
		return replica.Settled(states)
	}, old.Process))

	// Choose a billing day that is far away, so that no period ends during the test.
	asOf, day := time.Now(), (time.Now().UTC().Day()+14)%28+1
	plan := bucket.MustRule("api", fmt.Sprint("10/hour; quota = 1000/month calendar from ", day))
	node, atOld := importers[0].Node, 0
	for i := range customers {
		key, used := fmt.Sprint(i), int64(1+10*i) // up to twice the quota
		_, err := node.Take(t.Context(), plan, key, 1)
		must(t, err)
		var imports sync.WaitGroup
		for _, importer := range importers {
			imports.Go(func() {
				if err := importer.Node.ImportQuota(t.Context(), plan, key, used, asOf); err != nil {
					t.Errorf("ImportQuota(%s, %d) = %v, want nil", key, used, err)
				}
			})
		}
		imports.Wait()
		if quota, err := node.Quota(t.Context(), plan, key); quota.Used != used || quota.End.Day() != day || err != nil {
			t.Errorf("Quota(%s) = %+v, %v; want %d used until day %d", key, quota, err, used, day)
		}
		if usage, err := node.Usage(t.Context(), plan, key); err != nil || usage.Limits[0].Used != 1 || usage.Limits[1].Debt != 0 {
			t.Errorf("Usage(%s) = %+v, %v; want 1 token of the rate used, and no debt", key, usage, err)
		}
		if node.Locate(plan, key).Assigned == old.Name {
			atOld++
		}
	}
	if atOld == 0 {
		t.Error("the earlier commit owns none of the keys")
	}
}
