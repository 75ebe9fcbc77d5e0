package cluster

import (
	"fmt"
	"log/slog"
	"strings"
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

// As Take does, TakeAll admits a request after a panic, and warns of one after Close.
func TestTakeAllOnAFailedNode(t *testing.T) {
	var log strings.Builder
	n, rule := start(t, Config{Log: slog.New(slog.NewTextHandler(&log, nil))}), bucket.MustRule("api", "9/hour")
	wantDegraded := func(when string) {
		got, err := n.TakeAll(t.Context(), []bucket.Charge{{Rule: rule, Key: "ann", Tokens: 1}, {Rule: rule, Key: "bob", Tokens: 1}})
		if err != nil || !got.Allowed() || !got[0].Degraded || !got[1].Degraded {
			t.Errorf("%s: TakeAll() = %+v, %v; want two degraded admissions", when, got, err)
		}
	}
	n.router.Ownership = nil
	wantDegraded("with a panic")
	n.router.Ownership = n.ownership
	_ = n.Close()
	wantDegraded("after Close")
	_ = n.Close() // flushes the log
	if !strings.Contains(log.String(), "close the node last") {
		t.Errorf("no warning about the request after Close in:\n%s", &log)
	}
}
