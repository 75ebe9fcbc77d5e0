//go:build nightly

package upgrade

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/shoal-dev/shoal/test/processes/child"
)

// quotaJob imports and reads the quotas of its customers beside a load, at any replica.
type quotaJob struct {
	*load
	imported [50]int64 // the last count that was imported for each customer; only step uses it

	isMixed                  atomic.Bool  // both builds may be running, so a call may fail
	calls, failures, refused atomic.Int64 // refused counts the failures that blame an earlier build
}

// step raises the count of a customer, and reads it back.
func (j *quotaJob) step() error {
	j.mu.RLock()
	defer j.mu.RUnlock()
	customer := rand.N(len(j.imported))
	// A failed import may have counted, so the next one repeats its count.
	key, used := fmt.Sprint("customer ", customer), j.imported[customer]+100
	fields := map[string]any{"rule": "calendar", "key": key, "used": used, "as_of": time.Now()}
	if _, isDone, err := j.call("/import-quota", fields); !isDone {
		return err
	}
	j.imported[customer] = used
	got, isDone, err := j.call("/quota", map[string]any{"rule": "calendar", "key": key})
	if isDone && got != used {
		return fmt.Errorf("%s has used %d tokens after an import of %d", key, got, used)
	}
	return err
}

// call returns no error for a call that fails as it may during a deploy.
func (j *quotaJob) call(path string, fields map[string]any) (used int64, isDone bool, err error) {
	body, err := json.Marshal(fields)
	if err != nil {
		return 0, false, err
	}
	wasMixed := j.isMixed.Load()
	reply, err := child.Call[Post, Reply](pick(j.replicas).Process, "Try", Post{path, body})
	j.calls.Add(1)
	switch {
	case err != nil:
		return 0, false, err
	case reply.Status == http.StatusOK:
		var quota struct{ Used int64 }
		err = json.Unmarshal(reply.Body, &quota)
		return quota.Used, err == nil, err
	case reply.Status == http.StatusServiceUnavailable && (wasMixed || j.isMixed.Load()):
		j.failures.Add(1)
		if bytes.Contains(reply.Body, []byte("runs an earlier build; try again when all replicas are upgraded")) {
			j.refused.Add(1)
		}
		return 0, false, nil
	}
	return 0, false, fmt.Errorf("%s %s: status %d: %s", path, body, reply.Status, reply.Body)
}

// checkFailures expects that the failures of a deploy have named their cause. A few can't, because their key
// has moved to an earlier build during the call.
func (j *quotaJob) checkFailures(deploy string) {
	j.t.Helper()
	calls, failures, refused := j.calls.Swap(0), j.failures.Swap(0), j.refused.Swap(0)
	j.t.Logf("in %s, %d of %d calls for quotas have failed, and %d of those blame an earlier build", deploy, failures, calls, refused)
	const moves = 6 // each of three replicas leaves and joins
	if refused == 0 || failures-refused > moves {
		j.t.Errorf("in %s, %d of %d failures blame an earlier build, want some, and all but %d", deploy, refused, failures, moves)
	}
}
