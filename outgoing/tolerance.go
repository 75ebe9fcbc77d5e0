package outgoing

import (
	"context"
	"crypto/sha256"
	"fmt"

	"github.com/shoal-dev/shoal/bucket"
)

// A refusal doesn't say whom it concerns. Suppose that one user keeps posting to a channel whose
// own limit is used up. If each 429 paused all calls, that user would stop the service, although
// the provider accepts everybody else.
//
// So only the first refusal pauses all calls for sure. It also gives the key some credit, and while
// that lasts, a refusal is tolerated: it pauses only its own group of calls. Refusals cost credit,
// and other calls earn it back, as in gRPC's retry throttling (gRFC A6). A provider that refuses
// everybody uses the credit up with a few calls, and then all calls pause again.
var (
	// creditRule has a token in use for each unit of credit. Its window ends the tolerance.
	creditRule = bucket.MustRule("outgoing credit", "6/hour fixed; policy deny")
	// grantRule spaces the grants of credit, because each can cost the provider some refusals.
	grantRule = bucket.MustRule("outgoing grants", "1 per 2 minutes; policy deny")
	// groupRule is only ever blocked: that is the pause of a group.
	groupRule = bucket.MustRule("outgoing groups", "1/second; policy deny")
)

// refusalCost is the credit that two calls earn. So up to half of the calls may be refused.
const refusalCost = 2

// groupKeyOf returns the key of a group. The group is hashed, because a URL can be long or secret.
func groupKeyOf(providerKey, group string) string {
	sum := sha256.Sum256([]byte(group))
	return fmt.Sprintf("%s/%x", providerKey, sum[:8])
}

// grantCredit follows a refusal that has paused all calls. If it fails, the next refusal pauses all
// again.
func (c *call) grantCredit(ctx context.Context) {
	if d, err := c.limiter.Take(ctx, grantRule, c.providerKey, 1); err == nil && d.Allowed {
		_, _ = c.limiter.TakeAtMost(ctx, creditRule, c.providerKey, creditRule.Capacity())
	}
}

// earnCredit counts a call that is no probe when it is sent. Its answer would come too late:
// refusals are quick, and would use the credit up while a language model works on the other calls.
func (c *call) earnCredit(ctx context.Context) {
	if c.credit > 0 && c.credit < creditRule.Capacity() {
		c.earning.Go(func() { _, _ = c.limiter.Take(ctx, creditRule, c.providerKey, 1) })
	}
}

// spendCredit pays for a refusal, and reports whether any credit is left.
func (c *call) spendCredit(ctx context.Context) bool {
	d, err := c.limiter.Adjust(ctx, creditRule, c.providerKey, -refusalCost)
	return err == nil && d.Remaining < creditRule.Capacity()
}
