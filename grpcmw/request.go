package grpcmw

import (
	"errors"
	"log/slog"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-dev/shoal/internal/bounded"
	"github.com/shoal-dev/shoal/internal/middleware"
)

// request is a call or a message on its way through the limits. The request is also the context of
// the handler.
type request struct {
	middleware.Request[*Call]
	limits *Limits
}

// admit charges the call under the limits. The error is the status for the client. If a limit has
// denied the call, admit has set the trailer.
func (req *request) admit(limits []middleware.Limit[*Call], c *Call) error {
	ctx := c.Context
	c.Context = req
	denial, err := req.Admit(ctx, req.limits.service.Service, limits, c)
	if err != nil {
		return req.limits.service.refuse(c, Refusal{Err: err}, undecidedStatus(err))
	}
	if denial == nil {
		return nil
	}
	p := req.Parts[denial.Index]
	if log := req.limits.service.Log(); log.Enabled(c, slog.LevelDebug) {
		log.DebugContext(c, "grpcmw: denied", "rule", p.Rule.Name(), "limit", p.Decision.Limit.String(), "method", bounded.Text(c.Method))
	}
	fields := req.fields()
	req.addDenial(fields, p)
	_ = grpc.SetTrailer(c, fields) // fails only in a test without a server
	why := Refusal{Decided: decidedOf(p), penalized: denial.Penalized}
	return req.limits.service.refuse(c, why, req.deniedStatus(denial))
}

// finish settles the charges by the result of the handler, and frees the slots.
func (req *request) finish(err error, response any) {
	defer req.Release() // also if the function of CostAfter panics
	if err != nil {
		response = nil // not an interface with a nil pointer
	}
	code := codeOf(err)
	req.Settle(middleware.Outcome{Status: int(code), Failed: err != nil, Response: response, Unseen: req.isUnseen(err, code)})
	req.SettleCost()
}

// isUnseen reports whether the result err may not tell how the handler's work has ended. A client
// can cut a handler short, and an outer interceptor can make any status of a panic or of a plain
// error.
func (req *request) isUnseen(err error, code codes.Code) bool {
	if req.Ended() != nil { // not even a success reaches the client
		return true
	}
	if err == nil {
		return false
	}
	gaveUp := code == codes.Canceled || code == codes.DeadlineExceeded
	if gaveUp || errors.Is(err, errPanic) {
		return true
	}
	if _, isStatus := status.FromError(err); !isStatus {
		req.WarnUnseen("the handler has returned an error without a status. Return a status, or put the limit before the interceptor that makes one")
		return true
	}
	return false
}
