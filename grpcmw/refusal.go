package grpcmw

import (
	"errors"
	"time"

	"google.golang.org/grpc/status"

	"github.com/shoal-dev/shoal/internal/middleware/ratelimitfields"
)

// Refusal says why a call or a message doesn't reach its handler.
type Refusal struct {
	// Status is what the client gets by default, including the details. The package documentation
	// lists its codes.
	Status *status.Status
	// Decided is the denial with the longest RetryAfter. Decided is zero if Err isn't nil.
	Decided
	// Err says why there is no decision: the error of the key function, of the CostFunc, of the
	// limiter, or of a context that ended before the call's turn. Err is for the log, not for the
	// client.
	Err error

	penalized bool
}

// RetryAfter returns the time until the call can pass, and false if the time is unknown or no time
// is long enough.
func (f Refusal) RetryAfter() (time.Duration, bool) {
	return ratelimitfields.RetryAfter(&f.Decision)
}

// Penalized reports whether a penalty has denied the call, because of too many earlier denials.
func (f Refusal) Penalized() bool { return f.penalized }

// Refused lets f choose the error for each refused call, stream or message. If f returns nil, the
// client gets the default status: f can't let a call through. The trailer with the rate limit
// metadata is already set, and f may add to it with grpc.SetTrailer. f must be safe for concurrent
// use.
//
// Refused applies to all rules, so only [New] accepts it. The Refusal names the rule.
func Refused(f func(*Call, Refusal) error) Option {
	return option(func(l *Limits, c *limit) error {
		if f == nil {
			return errors.New("Refused has no function; remove the option for the default statuses")
		}
		if l.isForOneRule(c) {
			return errors.New("Refused applies to all rules; pass it to New, and check Refusal.Rule")
		}
		l.service.refused = f
		return nil
	})
}

// refuse returns the error for a refused call: the one that the Refused option chooses, or else
// defaultErr.
func (s *service) refuse(c *Call, why Refusal, defaultErr error) error {
	if s.refused == nil {
		return defaultErr
	}
	why.Status = status.Convert(defaultErr)
	if err := s.refused(c, why); err != nil {
		return err
	}
	return defaultErr
}
