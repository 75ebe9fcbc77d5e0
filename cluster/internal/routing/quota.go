package routing

import (
	"context"
	"fmt"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/store"
)

// AskForQuota has the key's owner answer a store.Quota, which no standby can. A usage page must not
// hang in a failover, so a read gets one attempt. An import is repeated like a reset.
func (rt *Router) AskForQuota(ctx context.Context, r store.Request) (store.Verdict, error) {
	owner := rt.member(rt.Ownership.Owner(r.Digest.Partition()))
	if owner != nil && owner.Peer != nil && !owner.Peer.Knows(r.Op) {
		return store.Verdict{}, fmt.Errorf("%w: %s runs an earlier build; try again when all replicas are upgraded", bucket.ErrNoOwner, owner.Name)
	}
	if r.Tokens == 0 {
		return rt.Inspect(ctx, r)
	}
	return rt.Change(ctx, r)
}
