package backchannel

import (
	"fmt"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/opaque"
)

// TakeAll refuses a charge of 0 tokens, because a user has most likely omitted the field Tokens. But in a
// frontend, 0 is a cost that the user has chosen, as with Cost(0). Such a charge must still be decided, so
// that a debt or a block denies the request.

type zeroCostKey struct{}

// ChosenCharge returns a charge that TakeAll accepts even if tokens is 0. In that case, the charge has a
// marked copy of the rule, which shares the rule's buckets. The mark is in the rule rather than in the
// context, because a wrapper of the limiter may replace the context.
func ChosenCharge(rule *bucket.Rule, key string, tokens int64) bucket.Charge {
	c := bucket.Charge{Rule: rule, Key: key, Tokens: tokens}
	if tokens != 0 {
		return c
	}
	if rule == nil || rule.Name() == "" { // TakeAll reports the missing rule
		return c
	}
	c.Rule = opaque.Remember(opaque.Rule(rule).Memo, zeroCostKey{}, func() *bucket.Rule {
		marked := *rule
		data := opaque.Rule(&marked)
		data.MayCostZero, data.Memo = true, new(opaque.Memo)
		return &marked
	})
	return c
}

// CheckTokens returns an error that wraps bucket.ErrBadCost if c has 0 tokens, unless c comes from
// ChosenCharge. c.Rule must not be nil.
func CheckTokens(c bucket.Charge) error {
	if c.Tokens != 0 || opaque.Rule(c.Rule).MayCostZero {
		return nil
	}
	return fmt.Errorf("%w: field Tokens of the Charge for rule %q is 0, which would limit nothing; set it, usually to 1, or leave the Charge out", bucket.ErrBadCost, c.Rule.Name())
}
