package envoyrls

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-dev/shoal/bucket"
)

// deadlineMargin is the part of Envoy's deadline that is reserved for delivering the response.
const deadlineMargin = 2 * time.Millisecond

// decideAll decides all descriptors, and reports whether the request is over the limit. One
// descriptor's denial takes precedence over another's error, because Envoy lets a request pass
// after an error. The error is a gRPC status.
func (s *Service) decideAll(ctx context.Context, descriptors []descriptorState) (over bool, err error) {
	if !s.pending.tryAcquire(len(descriptors)) {
		return false, status.Errorf(codes.ResourceExhausted, "envoyrls: %d descriptors are being decided; add replicas", maxPendingDescriptors)
	}
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline.Add(-deadlineMargin))
		defer cancel()
	}
	finish := func() { s.pending.release(len(descriptors)) }
	if followsEnvoyRatelimit(descriptors) {
		s.decideIndependently(ctx, descriptors, finish)
	} else {
		s.admit(ctx, descriptors, finish)
	}
	if isRequestOverLimit(descriptors) {
		return true, nil
	}
	for i := range descriptors {
		if err := descriptors[i].err; err != nil {
			return false, statusOf(err)
		}
	}
	return false, nil
}

// isRequestOverLimit reports whether a request must be denied. One descriptor that is over its limit is
// enough, except in quota mode: those descriptors deny the request only if all of them are over their limits.
func isRequestOverLimit(descriptors []descriptorState) bool {
	quotas, quotasOver := 0, 0
	for i := range descriptors {
		desc := &descriptors[i]
		switch {
		case desc.Quota && desc.Rule != nil:
			quotas++
			if desc.isOverLimit() {
				quotasOver++
			}
		case desc.isOverLimit():
			return true
		}
	}
	return quotas > 0 && quotasOver == quotas
}

// maxParallel bounds the goroutines for one request.
const maxParallel = 256

// statusOf converts a limiter error to a gRPC status error.
func statusOf(err error) error {
	code := codes.Internal
	switch {
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		code = status.FromContextError(err).Code()
	case errors.Is(err, bucket.ErrClosed):
		code = codes.Unavailable
	case errors.Is(err, bucket.ErrNotRateLimit):
		code = codes.FailedPrecondition
	}
	return status.Errorf(code, "envoyrls: %v", err)
}
