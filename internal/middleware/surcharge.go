package middleware

// A request that meets a limit again may cost more there, as after a cheap route has forwarded it to
// an expensive one. It then pays the difference in a second charge, the surcharge. The charge that it
// adds to is its base.
//
// Both are advance charges. A true cost from CostAfter or SetCost is charged to the first base alone,
// and the surcharges are refunded.

// fullCost returns the estimated cost of c together with its bases.
func (c *Check[R]) fullCost() int64 {
	if c.base == nil {
		return c.estimatedCost
	}
	return c.estimatedCost + c.base.fullCost()
}

// addSurcharge adds c to the charges if it costs more than base has charged, and reduces its cost
// to the difference.
func (req *Request[R]) addSurcharge(c, base *Check[R]) {
	if difference := c.estimatedCost - base.fullCost(); difference > 0 {
		c.estimatedCost, c.base = difference, base
		req.Checks = append(req.Checks, c)
	}
}

// setHandlerCost records the true cost of c together with its bases.
func (c *Check[R]) setHandlerCost(tokens int64) {
	for ; c.base != nil; c = c.base {
		c.handlerCost.Store(new(int64(0)))
	}
	c.handlerCost.Store(&tokens)
}

// extendRetryAfter makes the client of a denied surcharge wait for the full cost. A retry pays the
// bases again, so a client that waited only for the surcharge would be denied each time.
func (req *Request[R]) extendRetryAfter(c *Check[R]) {
	if c.base == nil || !isLackOfTokens(&c.Decision) {
		return
	}
	if d, err := req.service.unwrapped.Peek(req.Context, c.Rule, c.Key, c.fullCost()); err == nil {
		c.Decision.RetryAfter = max(c.Decision.RetryAfter, d.RetryAfter)
	}
}
