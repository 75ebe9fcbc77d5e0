package middleware

// A request that meets a limit again may cost more there. For example, a route that costs 1 forwards the
// request to a route that costs 25. The request then pays the difference of 24 in a second check, the
// surcharge. The earlier check is the surcharge's base. A base can be a surcharge itself.
//
// A base and its surcharges are all charged in advance. A true cost from CostAfter or SetCost is charged to
// the outermost base alone, and the surcharges are refunded.

// fullCost returns the estimated cost of c together with its bases.
func (c *Check[R]) fullCost() int64 {
	if c.base == nil {
		return c.estimatedCost
	}
	return c.estimatedCost + c.base.fullCost()
}

// addSurcharge adds c to req.Checks if c costs more than base has charged, and reduces the cost of c to the
// difference.
func (req *Request[R]) addSurcharge(c, base *Check[R]) {
	if difference := c.estimatedCost - base.fullCost(); difference > 0 {
		c.estimatedCost, c.base = difference, base
		req.Checks = append(req.Checks, c)
	}
}

// setHandlerCost records the true cost for the outermost base of c, or for c if it has no base. Each
// surcharge gets a cost of 0.
func (c *Check[R]) setHandlerCost(tokens int64) {
	for ; c.base != nil; c = c.base {
		c.handlerCost.Store(new(int64(0)))
	}
	c.handlerCost.Store(&tokens)
}

// extendRetryAfter raises the RetryAfter of a denied surcharge to the wait for the full cost. A retry pays
// the bases again. So a client that waited only for the 24 tokens of a surcharge would spend 1 on the base,
// and be denied again.
func (req *Request[R]) extendRetryAfter(c *Check[R]) {
	if c.base == nil || !isLackOfTokens(&c.Decision) {
		return
	}
	if d, err := req.service.unwrapped.Peek(req.Context, c.Rule, c.Key, c.fullCost()); err == nil {
		c.Decision.RetryAfter = max(c.Decision.RetryAfter, d.RetryAfter)
	}
}
