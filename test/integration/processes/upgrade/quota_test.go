//go:build nightly

package upgrade

import (
	"fmt"
	"math/rand/v2"
	"time"
)

// quotaJob imports and reads the quotas of its customers beside a load, at any replica.
type quotaJob struct {
	*load
	imported [50]int64 // the last count that was imported for each customer
	steps    int
}

// step raises the count of a customer, and reads it back.
func (j *quotaJob) step() error {
	j.mu.RLock()
	defer j.mu.RUnlock()
	j.steps++
	customer := rand.N(len(j.imported))
	j.imported[customer] += 100
	key, used := fmt.Sprint("customer ", customer), j.imported[customer]
	if _, err := pick(j.replicas).post("/import-quota", map[string]any{"rule": "calendar", "key": key, "used": used, "as_of": time.Now()}); err != nil {
		return err
	}
	quota, err := pick(j.replicas).post("/quota", map[string]any{"rule": "calendar", "key": key})
	if err != nil {
		return err
	}
	if quota.Used != used {
		return fmt.Errorf("%s has used %d tokens after an import of %d", key, quota.Used, used)
	}
	return nil
}
