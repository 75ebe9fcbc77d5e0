package cluster

import (
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/size"
)

// The charge of an Adjust is made a moment after the call has begun, and opens its window only
// then. The test needs the real clock, because the simulated one stands still meanwhile.
func TestRefundOfAnAdjustThatOpensAWindow(t *testing.T) {
	n := start(t, Config{})
	for _, text := range []string{"1000/hour fixed", "1000/hour sliding"} {
		rule := bucket.MustRule("api", text)
		d, err := n.Adjust(t.Context(), rule, "a", 100)
		if err == nil {
			err = n.Refund(t.Context(), d.Receipt)
		}
		if err != nil {
			t.Fatal(err)
		}
		take(t, n, rule, "a", 0, true, 1000)
	}
}

// A charge of 0 tokens opens no window, so the settlement that raises it does.
func TestRefundOfARaisedChargeOfZero(t *testing.T) {
	size.Long(t)
	rule := bucket.MustRule("api", "1000/hour fixed")
	simulate(t, 3, func(t *testing.T, nodes []*Node) {
		for i, n := range nodes { // the owner, and two replicas that ask it
			receipt := take(t, n, rule, "a", 0, true, 1000).Receipt
			for _, cost := range []int64{100, 0, 300, 0} {
				time.Sleep(time.Minute)
				d, err := n.Settle(t.Context(), receipt, cost)
				if err != nil || d.Remaining != 1000-cost {
					t.Fatalf("replica %d: Settle(%d) = %d remaining, %v; want %d", i, cost, d.Remaining, err, 1000-cost)
				}
				receipt = d.Receipt
			}
		}
	})
}
