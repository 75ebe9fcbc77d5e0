package store

import (
	"time"

	"github.com/shoal-dev/shoal/internal/limit"
)

// leasePause is the time without new leases after the change of a limit. During a rolling deploy the old and
// the new limit alternate. Without the pause, each request could cause a lease that the next request forgets.
const leasePause = int64(time.Second)

// forgetLease prepares an entry for a changed limit. The refill of one term may be an unused lease: from
// 1,000,000 to 100 a second these tokens would become a debt of 100 s. The result is the time to forget.
func (sh *shard) forgetLease(e *entry, from *limit.Part, now int64) int64 {
	old, ok := from.Algorithm.(*limit.GCRA)
	if !ok || old.LeaseTerm == 0 {
		return 0
	}
	sh.leaseFrom = now + leasePause
	if e.spec&leasedFlag == 0 {
		return 0
	}
	e.spec &^= leasedFlag
	return old.LeaseTerm
}
