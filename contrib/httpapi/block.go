package httpapi

import (
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// The range of a block. It excludes 0, which is what a missing Retry-After becomes in JavaScript, and
// which would end the pause that another caller has set.
const minBlock, maxBlock = time.Millisecond, 366 * bucket.Day

// block denies a key for some time, and so pauses its waiters.
func (a *api) block(c call) (reply, error) {
	rule, key, err := a.parseTarget(c.ctx, c.fields, rateLimit, "seconds")
	if err != nil {
		return reply{}, err
	}
	d, err := c.fields.secondsField("seconds", minBlock, maxBlock)
	if err != nil {
		return reply{}, err
	}
	if err := a.node.Block(c.ctx, rule, key, d); err != nil {
		return reply{}, err
	}
	return done(), nil
}

// unblock ends the block of a key. Unlike reset, it keeps the usage.
func (a *api) unblock(c call) (reply, error) {
	rule, key, err := a.parseTarget(c.ctx, c.fields, rateLimit)
	if err != nil {
		return reply{}, err
	}
	if err := a.node.Unblock(c.ctx, rule, key); err != nil {
		return reply{}, err
	}
	return done(), nil
}
