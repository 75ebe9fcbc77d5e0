package httpapi

import "github.com/shoal-dev/shoal/internal/backchannel"

// block denies all requests of a key for some time. Callers of /wait get no turn until the block ends.
func (a *api) block(c call) (reply, error) {
	rule, key, err := a.parseTarget(c.ctx, c.fields, rateLimit, "seconds")
	if err != nil {
		return reply{}, err
	}
	d, err := c.fields.secondsField("seconds", backchannel.MinBlock, backchannel.MaxBlock)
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
