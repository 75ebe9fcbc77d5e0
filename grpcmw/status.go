package grpcmw

import (
	"errors"
	"fmt"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/protoadapt"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/shoal-dev/shoal/internal/middleware"
	"github.com/shoal-dev/shoal/internal/middleware/keyfunc"
	"github.com/shoal-dev/shoal/internal/middleware/ratelimitfields"
)

// codeOf returns the code that the client receives when a handler returns err.
func codeOf(err error) codes.Code {
	if s, ok := status.FromError(err); ok {
		return s.Code()
	}
	return status.FromContextError(err).Code()
}

const undecidedText = "the rate limit can't be decided at present"

// undecidedStatus returns the status for a call without a decision.
func undecidedStatus(err error) error {
	var bad *middleware.RequestError
	if !errors.As(err, &bad) {
		if s := status.FromContextError(err); s.Code() != codes.Unknown {
			return s.Err()
		}
		return status.Error(codes.Unavailable, undecidedText)
	}
	if s, ok := status.FromError(bad.Err); ok && s.Code() != codes.OK {
		return bad.Err
	}
	if errors.Is(err, middleware.ErrNoRule) {
		return status.Error(codes.InvalidArgument, "no rate limit is defined for the call")
	}
	if bad.FromCostFunc {
		return status.Error(codes.InvalidArgument, "the cost of the call can't be determined")
	}
	return status.Error(codes.InvalidArgument, keyfunc.AppendMissingField("the call does not identify its client", err))
}

// deniedStatus returns the status for a denied call.
func (req *request) deniedStatus(d *middleware.Denial) error {
	longest := &req.Checks[d.Index].Decision
	limit := longest.Limit
	if d.ExceedsCapacity {
		return status.Errorf(codes.InvalidArgument, "the call costs more than the limit %q ever allows, which is %d; the call can never pass, so ask for less", limit, limit.Capacity())
	}
	var details []protoadapt.MessageV1
	if after, known := ratelimitfields.RetryAfter(longest); known {
		details = append(details, &errdetails.RetryInfo{RetryDelay: durationpb.New(after)})
	}
	code, text := codes.Unavailable, undecidedText
	if !d.FailedClosed {
		code, text = codes.ResourceExhausted, fmt.Sprint("rate limit exceeded: ", limit)
		if d.Penalized {
			text = fmt.Sprint("abnormal usage: ", limit)
		}
		details = append(details, req.quotaFailure())
	}
	s := status.New(code, text)
	if detailed, err := s.WithDetails(details...); err == nil { // fails only for invalid UTF-8
		s = detailed
	}
	return s.Err()
}

// quotaFailure names the rules and limits that denied the call.
func (req *request) quotaFailure() *errdetails.QuotaFailure {
	f := &errdetails.QuotaFailure{}
	for _, c := range req.Checks {
		if c.IsDenied() {
			f.Violations = append(f.Violations, &errdetails.QuotaFailure_Violation{Subject: c.Rule.Name(), Description: c.Decision.Limit.String()})
		}
	}
	return f
}
