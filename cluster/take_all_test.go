package cluster

import (
	"fmt"
	"testing"

	"github.com/shoal-dev/shoal/bucket"
)

// A key that was charged and then refunded shows its tokens after the refund, wherever its owner is.
func TestDeniedTakeAllShowsWhatIsLeft(t *testing.T) {
	user, address := bucket.MustRule("user", "10/day fixed"), bucket.MustRule("address", "3/day fixed")
	simulate(t, 2, func(t *testing.T, nodes []*Node) {
		for i := range 20 {
			key := fmt.Sprint(i)
			take(t, nodes[1], address, key, 3, true, 0)
			got, err := nodes[0].TakeAll(t.Context(), []bucket.Charge{{Rule: user, Key: key, Tokens: 4}, {Rule: address, Key: key, Tokens: 1}})
			if err != nil || got.Allowed() || !got[0].Skipped && got[0].Remaining != 10 {
				t.Errorf("TakeAll(key %s) = %+v, %v; want a denial that leaves the user 10 tokens", key, got, err)
			}
		}
	})
}
