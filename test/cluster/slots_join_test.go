package cluster_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/test/sim"
)

// While many partitions move at once, a free slot waits for a few messages, not for the next
// renewal.
func TestFreeSlotsAreTakenWhileOwnersChange(t *testing.T) {
	sim.Long(t)
	for name, change := range map[string]func(s *sim.Cluster){
		"three join four": func(s *sim.Cluster) { s.Start(3) },
		"one restarts":    func(s *sim.Cluster) { s.Restart(s.Replicas[3]) },
	} {
		t.Run(name, func(t *testing.T) {
			sim.RunReplicas(t, 4, func(s *sim.Cluster) {
				rule := bucket.MustRule("export", "1 concurrent")
				var workers sync.WaitGroup
				var all []*jobs
				for i := range 6 {
					j := &jobs{Cluster: s, rule: rule, key: fmt.Sprint("customer ", i), ended: time.Now()}
					all = append(all, j)
					for _, r := range s.Replicas {
						workers.Go(func() { j.work(r) })
					}
				}
				time.Sleep(s.Between(0, time.Second))
				change(s)
				s.Settle()
				time.Sleep(1100 * time.Millisecond)
				for _, j := range all {
					j.mu.Lock()
					if j.pause > 100*time.Millisecond {
						t.Errorf("the slot of %s was free for %v", j.key, j.pause)
					}
					j.mu.Unlock()
				}
				for _, r := range s.Replicas {
					s.Free(r)
				}
				workers.Wait()
			})
		})
	}
}
