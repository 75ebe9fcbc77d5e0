package cluster_test

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/operator"
	"github.com/shoal-dev/shoal/test/sim"
)

// These tests run the recipes of the examples while an operator acts, or while the memory is full.

// Ten downloads of 100 kB share a limit. They need 9 s unless an override changes that.
func TestDownloadsFollowAnOverride(t *testing.T) {
	for _, tt := range []struct {
		change      string
		after       time.Duration
		least, most time.Duration
	}{
		{"mode enforce", 0, 9 * time.Second, 10 * time.Second},
		{"10000/second", 0, 99 * time.Second, 100 * time.Second},
		{"10000/second", 500 * time.Millisecond, 50 * time.Second, 100 * time.Second},
		{"1000000/second", 500 * time.Millisecond, time.Second / 2, 3 * time.Second},
		{"mode shadow", 500 * time.Millisecond, time.Second / 2, 2 * time.Second},
		{"mode off", 0, 0, 0},
	} {
		t.Run(fmt.Sprint(tt.change, " after ", tt.after), func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				node, rule, began := s.StartAlone().Node, bucket.MustRule("bytes", "100000/second"), time.Now()
				var downloads sync.WaitGroup
				for range 10 {
					downloads.Go(func() {
						time.Sleep(time.Nanosecond) // an override without a delay comes first
						file := &slowReader{bytes.NewReader(make([]byte, 100_000)), s.Context(), node, rule, "alice"}
						client := struct{ io.Writer }{io.Discard} // hides ReadFrom, which has a small buffer
						if n, err := io.Copy(client, file); n != 100_000 || err != nil {
							s.Errorf("Copy() = %d, %v; want the whole file", n, err)
						}
					})
				}
				time.Sleep(tt.after)
				if err := operator.Change(node, rule, tt.change); err != nil {
					s.Error(err)
				}
				downloads.Wait()
				if took := time.Since(began).Round(time.Millisecond); took < tt.least || took > tt.most {
					s.Errorf("the downloads took %v, want %v to %v", took, tt.least, tt.most)
				}
			})
		})
	}
}

// However many downloads begin at once, together they get only the burst and the rate.
func TestParallelDownloadsArePaced(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		node, rule := s.StartAlone().Node, bucket.MustRule("bytes", "100000/second")
		var sent atomic.Int64
		var downloads sync.WaitGroup
		for range 100 {
			downloads.Go(func() {
				file := &slowReader{bytes.NewReader(make([]byte, 20_000)), s.Context(), node, rule, "alice"}
				n, _ := file.Read(make([]byte, 20_000))
				sent.Add(int64(n))
			})
		}
		time.Sleep(time.Second + time.Millisecond)
		if got := sent.Load(); got != 200_000 {
			s.Errorf("%d bytes are sent in the first second, want 200000", got)
		}
		downloads.Wait()
	})
}

func TestBlockedTenantGetsNoSpareCapacity(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		ctx, node := s.Context(), s.StartAlone().Node
		share, take := fairShares(ctx, node)
		if err := node.Block(ctx, share, "blocked by the program", time.Hour); err != nil {
			s.Fatal(err)
		}
		block := cluster.Override{Rule: "share", Key: "blocked by an operator", Block: true, Until: time.Now().Add(time.Hour), By: "ann"}
		if _, err := node.Override(ctx, block); err != nil {
			s.Fatal(err)
		}
		for _, tt := range []struct {
			tenant string
			want   int
		}{{"blocked by the program", 0}, {"blocked by an operator", 0}, {"greedy", 50}} {
			served := 0
			for range 100 {
				if allowed, err := take(tt.tenant); err == nil && allowed {
					served++
				}
			}
			if served != tt.want {
				s.Errorf("%s: %d of 100 requests pass, want %d", tt.tenant, served, tt.want)
			}
		}
	})
}

func TestImportLeavesNoDebt(t *testing.T) {
	for name, tt := range map[string]struct {
		quota, override string
		want            int64 // of 5000 imported tokens; 0 for an error
	}{
		"over the quota":    {"1000/month calendar", "mode enforce", 1000},
		"a larger plan":     {"100000/month calendar from 17", "mode enforce", 5000},
		"a raised quota":    {"1000/month calendar", "quota = 3000/month calendar", 3000},
		"in shadow mode":    {"1000/month calendar", "mode shadow", 1000},
		"with the rule off": {"1000/month calendar", "mode off", 0},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				ctx, node, plan := s.Context(), s.StartAlone().Node, bucket.MustRule("api@plan", "10/minute; quota = "+tt.quota)
				if err := operator.Change(node, plan, tt.override); err != nil {
					s.Fatal(err)
				}
				if err := node.Block(ctx, plan, "blocked", time.Hour); err != nil {
					s.Fatal(err)
				}
				for _, customer := range []string{"acme", "acme", "blocked"} {
					if err := importUsage(ctx, node, plan, customer, 5000); (err != nil) != (tt.want == 0) {
						s.Errorf("importUsage(%s) = %v, want an error only if nothing is imported", customer, err)
					}
					usage, err := node.Usage(ctx, plan, customer)
					if err != nil {
						s.Fatal(err)
					}
					if rate, quota := usage.Limits[0], usage.Limits[1]; rate.Used != 0 || quota.Used != tt.want || quota.Debt != 0 {
						s.Errorf("Usage(%s) = %+v, want %d used under the quota alone, and no debt", customer, usage, tt.want)
					}
				}
			})
		})
	}
}

// startSmall starts a standalone replica with room for about 15,000 buckets.
func startSmall(s *sim.Cluster) *sim.Replica {
	return s.StartOn(s.Host(0), func(c *cluster.Config) { *c = cluster.Config{MaxMemory: 1 << 20, Log: c.Log} })
}

func TestImportReportsFullMemory(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		ctx, node, plan := s.Context(), startSmall(s).Node, bucket.MustRule("api", "10/minute; quota = 1000/month calendar")
		for i := range 30_000 {
			if err := importUsage(ctx, node, plan, fmt.Sprint(i), 700); err != nil {
				if !strings.Contains(err.Error(), "MaxMemory") {
					s.Errorf("importUsage(customer %d) = %v, want the remedy MaxMemory", i, err)
				}
				return
			}
			if usage, err := node.Usage(ctx, plan, fmt.Sprint(i)); err != nil || usage.Shared || usage.Limits[1].Used != 700 {
				s.Fatalf("Usage(customer %d) = %+v, %v; want 700 used in its own bucket", i, usage, err)
			}
		}
		s.Error("all customers are imported, want the memory to be full")
	})
}

func TestNoticeIgnoresSharedBuckets(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		r, plan := startSmall(s), bucket.MustRule("api", "5000/minute; quota = 1000/month calendar")
		// The flood leaves room for neither new keys nor the per-minute bucket of acme.
		quota := bucket.MustRule("api", "quota = 1000/month calendar")
		r.MustTake(quota, "acme", 900)
		for i := range 25_000 {
			r.MustTake(quota, fmt.Sprint("invented ", i), 900)
		}
		for i := range 10_000 {
			r.MustTake(plan, fmt.Sprint("invented ", i), 1)
		}
		if usage, err := r.Usage(s.Context(), plan, "acme"); !usage.Shared {
			s.Fatalf("Usage(acme) = %+v, %v; want Shared", usage, err)
		}
		isDue := noticeCheck(s.Context(), r.Node, plan)
		if due, err := isDue("acme"); !due || err != nil {
			s.Errorf("isDue(customer at 90 %%) = %t, %v; want true, nil", due, err)
		}
		for i := range 100 {
			if due, err := isDue(fmt.Sprint("idle ", i)); due || err != nil {
				s.Fatalf("isDue(customer without usage) = %t, %v; want false, nil", due, err)
			}
		}
	})
}
