package hosts

import (
	"context"
	"fmt"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

// quota is the limit of quotaKeys keys. The keys outlive a restart of all replicas.
var quota = bucket.MustRule("quota", "100/month")

const quotaKeys = 1000

// useQuotas takes tokens from each key.
func useQuotas(n *cluster.Node, tokens int64) error {
	for i := range quotaKeys {
		if d, err := n.Take(context.Background(), quota, fmt.Sprint(i), tokens); err != nil || !d.Allowed {
			return fmt.Errorf("key %d: %+v, %w", i, d, err)
		}
	}
	return nil
}

// checkQuotas checks how many tokens each key has.
func checkQuotas(n *cluster.Node, want int64) error {
	wrong := 0
	var example error
	for i := range quotaKeys {
		d, err := n.Peek(context.Background(), quota, fmt.Sprint(i), 0)
		for attempts := 0; d.Degraded && attempts < 100; attempts++ { // other programs delay the owner
			d, err = n.Peek(context.Background(), quota, fmt.Sprint(i), 0)
		}
		if err != nil || d.Remaining != want {
			wrong++
			example = fmt.Errorf("key %d has %d tokens instead of %d: %+v, %w", i, d.Remaining, want, d, err)
		}
	}
	if wrong > 0 {
		return fmt.Errorf("%d of %d keys are wrong, for example %w", wrong, quotaKeys, example)
	}
	return nil
}
