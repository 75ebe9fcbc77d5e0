package cluster_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

// receiptText is a receipt as a job or a client of the JSON API holds it.
type receiptText struct {
	rule      *bucket.Rule
	key, text string
}

func takeText(r *sim.Replica, rule *bucket.Rule, key string, tokens int64) receiptText {
	return receiptText{rule, key, r.FormatReceipt(r.MustTake(rule, key, tokens).Receipt)}
}

// settleAt settles the receipt at a replica, and returns the next one.
func (c receiptText) settleAt(s *sim.Cluster, r *sim.Replica, cost int64) (receiptText, error) {
	receipt, err := r.ParseReceipt(c.rule, c.key, c.text)
	if err != nil {
		return c, err
	}
	d, err := r.Settle(s.Context(), receipt, cost)
	return receiptText{c.rule, c.key, r.FormatReceipt(d.Receipt)}, err
}

func wantCharged(s *sim.Cluster, rule *bucket.Rule, key string, want int64) {
	s.Helper()
	if u, err := s.Any().Usage(s.Context(), rule, key); err != nil || u.Limits[0].Used != want {
		s.Errorf("Usage(%s) = %+v, %v; want %d used", key, u.Limits, err, want)
	}
}

// Jobs settle chains of receipts, and repeat their last settlement much later, each time at a random
// replica. Half of the other settlements concern one busy key.
func TestRepeatedSettlementsAmongManyOthers(t *testing.T) {
	sim.Long(t)
	const jobs, workers, others = 300, 100, 50_000
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		rule, keys := bucket.MustRule("quota", "1000000000/year fixed"), []string{"busy", "ann", "bob", "eve"}
		type use struct {
			receipt receiptText
			cost    int64
		}
		var lastUses []use
		want := map[string]int64{"busy": others / 2}
		for range jobs {
			var last use
			next := takeText(s.Any(), rule, keys[s.Random.IntN(len(keys))], 500)
			for range 1 + s.Random.IntN(3) {
				last = use{next, s.Random.Int64N(1000)}
				var err error
				if next, err = last.receipt.settleAt(s, s.Any(), last.cost); err != nil {
					s.Fatalf("the first use of a receipt failed: %v", err)
				}
			}
			lastUses = append(lastUses, last)
			want[last.receipt.key] += last.cost
		}

		var running sync.WaitGroup
		for worker := range workers {
			r, key := s.Any(), []string{"busy", fmt.Sprint("user ", worker)}[worker%2]
			running.Go(func() {
				for range others / workers {
					if _, err := r.Settle(s.Context(), r.MustTake(rule, key, 3).Receipt, 1); err != nil {
						s.Errorf("the first use of a receipt failed: %v", err)
					}
				}
			})
		}
		running.Wait()

		missed := 0
		for _, u := range lastUses {
			for range 3 {
				if _, err := u.receipt.settleAt(s, s.Any(), u.cost); !errors.Is(err, bucket.ErrUsedReceipt) {
					missed++
				}
			}
		}
		if missed > 0 {
			s.Errorf("%d of %d repeats weren't refused", missed, 3*jobs)
		}
		for _, key := range keys {
			wantCharged(s, rule, key, want[key])
		}
	})
}

// A stream settles its running total with its first receipt.
func TestRunningTotalAtAllReplicas(t *testing.T) {
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		rule := bucket.MustRule("quota", "10000/year fixed")
		s.Any().MustTake(rule, "ann", 5000)
		first := takeText(s.Any(), rule, "ann", 100)
		for total := int64(10); total <= 1200; total += 10 {
			at := s.Any()
			if total <= 600 { // a connection stays with one replica for a while
				at = s.Replicas[total/340]
			}
			if _, err := first.settleAt(s, at, total); err != nil {
				s.Fatalf("Settle(%d) = %v, want nil", total, err)
			}
			_, _ = first.settleAt(s, at, total-5) // a late call, which changes nothing
			wantCharged(s, rule, "ann", 5000+total)
		}
	})
}

// A repeat that raises a charge gets a receipt too, but the two receipts refund the charge only once.
func TestReceiptOfARepeat(t *testing.T) {
	for _, order := range [][2]int{{0, 1}, {1, 0}} {
		t.Run(fmt.Sprint(order), func(t *testing.T) {
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				rule, a, b, c := bucket.MustRule("quota", "10000/year fixed"), s.Replicas[0], s.Replicas[1], s.Replicas[2]
				a.MustTake(rule, "ann", 300)
				first := takeText(a, rule, "ann", 100)
				ofUse, errUse := first.settleAt(s, a, 40)
				ofRepeat, errRepeat := first.settleAt(s, b, 70)
				next := [2]receiptText{ofUse, ofRepeat}
				_, errRefund := next[order[0]].settleAt(s, c, 0)
				setup.Must(s, errors.Join(errUse, errRepeat, errRefund))
				if _, err := next[order[1]].settleAt(s, a, 0); !errors.Is(err, bucket.ErrUsedReceipt) {
					s.Errorf("the second refund = %v, want ErrUsedReceipt", err)
				}
				wantCharged(s, rule, "ann", 300)
			})
		})
	}
}

// The receipts of a use and of its repeat have the same number, also in the rings of their replicas.
func TestReceiptOfARepeatAtTheFirstReplica(t *testing.T) {
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		rule, a, b := bucket.MustRule("quota", "10000/year fixed"), s.Replicas[0], s.Replicas[1]
		first := takeText(s.Replicas[2], rule, "ann", 100)
		_, errUse := first.settleAt(s, a, 40)
		ofRepeat, errRepeat := first.settleAt(s, b, 300)
		_, errNext := ofRepeat.settleAt(s, a, 92)
		setup.Must(s, errors.Join(errUse, errRepeat, errNext))
		wantCharged(s, rule, "ann", 92)
	})
}

// A replica at which the owner has refused a receipt must not take the charge's next one for used.
func TestRefusedRepeatsSpoilNoReceipt(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		rule, a, b := bucket.MustRule("quota", "10000/year fixed"), s.Replicas[0], s.Replicas[1]
		first := takeText(a, rule, "ann", 100)
		next, _ := first.settleAt(s, a, 30)
		for _, cost := range []int64{20, 25} {
			if _, err := first.settleAt(s, b, cost); !errors.Is(err, bucket.ErrUsedReceipt) {
				s.Errorf("Settle(%d) after 30 = %v, want ErrUsedReceipt", cost, err)
			}
		}
		if _, err := next.settleAt(s, b, 10); err != nil {
			s.Errorf("Settle(the next receipt) = %v, want nil", err)
		}
		wantCharged(s, rule, "ann", 10)
		if ignored := allIgnoredRefunds(s); ignored != 0 {
			s.Errorf("%d tokens count as ignored refunds, want 0", ignored)
		}
	})
}

// While the owner is silent, refunds travel in reports. The owner still applies each receipt once, and
// in any order.
func TestReceiptsInReports(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		rule, owner, a, b := bucket.MustRule("quota", "10000/year fixed"), s.Replicas[0], s.Replicas[1], s.Replicas[2]
		key := owner.KeyOf(rule, 0)
		owner.MustTake(rule, key, 5000)
		repeated, chained := takeText(a, rule, key, 100), takeText(a, rule, key, 100)
		s.Net.Hush(a.Host, owner.Host)
		s.Net.Hush(b.Host, owner.Host)
		next, err := chained.settleAt(s, a, 40)
		_, errA := repeated.settleAt(s, a, 30)
		_, errB := repeated.settleAt(s, b, 30)
		_, errNext := next.settleAt(s, owner, 60)
		setup.Must(s, errors.Join(err, errA, errB, errNext))
		s.Net.HealAll()
		time.Sleep(10 * time.Second)
		wantCharged(s, rule, key, 5000+30+60)
	})
}
