package buckettest

import (
	"context"
	"errors"

	"github.com/shoal-dev/shoal/bucket"
)

// Quota fails the test, because the fake has no periods.
func (l *Limiter) Quota(context.Context, *bucket.Rule, string) (bucket.Quota, error) {
	return bucket.Quota{}, l.fail("Quota: %w", errors.ErrUnsupported)
}
