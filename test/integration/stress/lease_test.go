package stress_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

// holdLease works under a lease, beside the slots of the same key. Any replicas renew and release
// it, at the same time. The TTL outlasts the test, so a lost release shows at the end.
func (l *load) holdLease(r *replica) {
	k := pick(l.keys.slots)
	ctx, cancel := context.WithTimeout(l.t.Context(), pick([]time.Duration{200 * time.Microsecond, 5 * time.Millisecond, time.Second}))
	defer cancel()
	acquire := pick([]func(context.Context, *bucket.Rule, string, time.Duration) (cluster.Lease, bucket.Decision, error){r.AcquireLease, r.AcquireLeaseWait})
	lease, d, err := acquire(ctx, k.rule, k.name, cluster.MaxLeaseTTL)
	if !errors.Is(err, context.DeadlineExceeded) {
		l.check(err)
	}
	if !d.Allowed {
		return
	}
	renewed := make(chan struct{})
	go func() {
		defer close(renewed)
		pause()
		_ = pick(*l.replicas.Load()).RenewLease(l.t.Context(), k.rule, k.name, lease)
	}()
	k.hold(l.t)
	await(l.t, "a release", func() bool {
		return pick(*l.replicas.Load()).ReleaseLease(l.t.Context(), k.rule, k.name, lease) == nil
	})
	<-renewed
}

// abandonLease takes a lease, perhaps renews it, and lets it lapse.
func (l *load) abandonLease(r *replica) {
	k := l.keys.lapsing
	lease, d, err := r.AcquireLease(l.t.Context(), k.rule, k.name, cluster.MinLeaseTTL)
	l.check(err)
	if d.Allowed && rand.N(2) == 0 {
		_ = pick(*l.replicas.Load()).RenewLease(l.t.Context(), k.rule, k.name, lease)
	}
}
