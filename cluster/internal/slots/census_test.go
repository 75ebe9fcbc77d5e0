package slots

import (
	"testing"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
)

// A new owner passes the partition on before the workers have answered.
func TestCensusFollowsThePartition(t *testing.T) {
	const crashed, claimant, next, worker = 1, 2, 3, 4
	simulate(t, 4, func(r *replicas) {
		_, release := r.acquire(worker, 1)
		defer release()
		r.silent.Store(replica.Incarnation(crashed), true)
		r.tables[claimant].StartCensus(key1Partition, []replica.Incarnation{worker})
		r.tables[claimant].StartCensus(key1Partition+1, []replica.Incarnation{next}) // joins the batch
		r.merge(next, r.tables[claimant].Append(nil, key1Partition))
		r.owner.Store(next)
		if granted, _ := r.acquire(next, 1); granted {
			r.Error("a second request runs")
		}
	})
}
