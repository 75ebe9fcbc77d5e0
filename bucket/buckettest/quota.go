package buckettest

import (
	"context"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/backchannel"
	"github.com/shoal-dev/shoal/internal/opaque"
)

// Quota shows the charge of key under the rule's quota, up to its count; the rest is a debt. So to test a
// usage page, first charge the key with Take or Adjust. End is that of the current period, as measured by
// package time. For a rule without a quota the error is bucket.ErrNoQuota, which doesn't fail the test.
func (l *Limiter) Quota(ctx context.Context, rule *bucket.Rule, key string) (bucket.Quota, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.check(ctx, rule, anyRule, 0); err != nil {
		return bucket.Quota{}, err
	}
	i, err := backchannel.QuotaIndex(rule)
	if err != nil {
		return bucket.Quota{}, err
	}
	quota, period := rule.Limits()[i], opaque.Rule(rule).Compiled.Parts[i].PeriodAt(time.Now())
	return bucket.Quota{Limit: quota, Used: min(l.charged[account{rule.Name(), key}], quota.Count), End: period.End}, nil
}
