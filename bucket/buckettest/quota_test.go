package buckettest_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/bucket/buckettest"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// A usage page shows the same with a Limiter as with a node.
func TestQuotaIsThatOfANode(t *testing.T) {
	for _, text := range []string{
		"1000/month calendar", "0/month calendar", "1000/month calendar; mode shadow", "1000/month calendar; mode off",
		"5000/minute; quota = 1000/month calendar from 17 in Europe/Berlin", "5000/day calendar; quota = 1000/week calendar",
		"1000/month", "2 concurrent", "1000/day calendar; 5000/month calendar",
	} {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(20*bucket.Day + time.Hour)
			plan, node, fake := bucket.MustRule("api", text), setup.Node(t, cluster.Config{}), buckettest.New(t)
			_, hasSlots := plan.Concurrent()
			for _, tokens := range []int64{0, 850, 450, -1200} {
				if !hasSlots {
					_, nodeErr := node.Adjust(t.Context(), plan, "acme", tokens)
					_, fakeErr := fake.Adjust(t.Context(), plan, "acme", tokens)
					setup.Must(t, errors.Join(nodeErr, fakeErr))
				}
				for _, key := range []string{"acme", "globex"} {
					want, wantErr := node.Quota(t.Context(), plan, key)
					got, err := fake.Quota(t.Context(), plan, key)
					if got != want || errors.Is(err, bucket.ErrNoQuota) != (wantErr != nil) {
						t.Errorf("%s, after Adjust(%d): Quota(%s) = %+v, %v; want %+v, %v", text, tokens, key, got, err, want, wantErr)
					}
				}
			}
		})
	}
}
