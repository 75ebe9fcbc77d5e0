package grpcmw

import (
	"context"
	"math"
	"strconv"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/middleware"
	"github.com/shoal-dev/shoal/internal/middleware/ratelimitfields"
)

// Names in the metadata, in lower case as gRPC demands.
const (
	fieldPolicy     = "ratelimit-policy"
	fieldLimit      = "ratelimit"
	fieldRetryAfter = "retry-after"
	fieldPushback   = "grpc-retry-pushback-ms" // gRFC A6
)

// fields returns the metadata about all limits of the call.
func (req *request) fields() metadata.MD {
	md := metadata.MD{}
	for p := range req.Shown(nil) {
		req.addFields(md, p)
	}
	return md
}

// addFields adds the fields about one limit. The limit that has denied the call comes first, or
// else the limit with the fewest tokens left.
func (req *request) addFields(md metadata.MD, p *middleware.Part[*Call]) {
	md[fieldPolicy] = []string{ratelimitfields.Parse(md[fieldPolicy]...).AddPolicies(req.InForce(p)).String()}
	d := p.State()
	if d.BySlack { // this replica doesn't know the tokens that are left
		return
	}
	md[fieldLimit] = []string{ratelimitfields.Parse(md[fieldLimit]...).AddLimit(d).String()}
}

// addDenial adds the fields of a denied call, and puts the limit with the longest RetryAfter first.
func (req *request) addDenial(md metadata.MD, longest *middleware.Part[*Call]) {
	req.addFields(md, longest)
	after, known := ratelimitfields.UntilMore(&longest.Decision)
	if known {
		md[fieldRetryAfter] = []string{strconv.FormatInt(ratelimitfields.RoundUp(after, time.Second), 10)}
	}
	if known || longest.Decision.RetryAfter == bucket.Never {
		md[fieldPushback] = []string{pushback(req, longest.Decision.RetryAfter)}
	}
}

// pushback returns d in milliseconds, or -1 for no retry if d is too large for 32 bits or ends
// after the deadline.
func pushback(ctx context.Context, d time.Duration) string {
	ms := ratelimitfields.RoundUp(d, time.Millisecond)
	deadline, hasDeadline := ctx.Deadline()
	isTooLate := hasDeadline && time.Until(deadline) < d
	if isTooLate || ms > math.MaxInt32 {
		ms = -1
	}
	return strconv.FormatInt(ms, 10)
}
