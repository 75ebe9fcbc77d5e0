package grpcmw

import (
	"log/slog"

	"google.golang.org/grpc"

	"github.com/shoal-dev/shoal/internal/middleware"
)

// request is a call or a message on its way through the limits. The request is also the context of the
// handler.
type request struct {
	middleware.Request[*Call]
	limits *Limits
}

// admit charges the call under the limits. The error is the status for the client. If a limit has denied
// the call, admit has set the trailer.
func (q *request) admit(limits []middleware.Limit[*Call], c *Call) error {
	ctx := c.Context
	c.Context = q
	denial, err := q.Admit(ctx, q.limits.service.Service, limits, c)
	if err != nil {
		return undecidedStatus(err)
	}
	if denial == nil {
		return nil
	}
	p := &q.Parts[denial.Place]
	if log := q.limits.service.Log(); log.Enabled(c, slog.LevelDebug) {
		log.DebugContext(c, "grpcmw: denied", "rule", p.Rule.Name(), "limit", p.Decision.Limit.String(), "method", c.Method)
	}
	fields := q.fields()
	q.addDenial(fields, p)
	_ = grpc.SetTrailer(c, fields) // fails only in a test without a server
	return q.deniedStatus(denial)
}

// finish settles the charges by the result of the handler, and frees the slots.
func (q *request) finish(err error, response any) {
	defer q.Release() // also if the function of CostAfter panics
	if err != nil {
		response = nil // not an interface with a nil pointer
	}
	q.Settle(int(codeOf(err)), err != nil, response)
	q.SettleCost()
}
