package bucket

import (
	"errors"
	"time"
)

// ErrNoQuota is returned by Quota and ImportQuota if the rule has no calendar limit, if it has several and
// none is named quota, or if the limit of that name lacks calendar. It is wrapped, so use errors.Is.
var ErrNoQuota = errors.New("bucket: the rule has no quota")

// Quota is what a key has used in the current period of a calendar limit. See Limiter.Quota.
type Quota struct {
	// Limit is the quota, after overrides and exceptions. Its Count is what the key may use in a period.
	Limit Limit
	// Used is the number of tokens that count in this period. It leaves out a debt, which counts in the
	// next period, so each token is in the Used of only one period. It exceeds Limit.Count if the quota
	// was lowered, or after an import of a larger number. Tokens that were counted under another
	// algorithm are left out until a request or an import moves them into the current period.
	Used int64
	// End is when the period ends, in UTC. It identifies the period, even if the replicas' clocks differ.
	End time.Time
}
