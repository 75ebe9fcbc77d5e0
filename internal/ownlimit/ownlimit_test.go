package ownlimit_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/ownlimit"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

func withNode(t *testing.T, test func(t *testing.T, node *cluster.Node)) {
	synctest.Test(t, func(t *testing.T) {
		node := setup.Node(t, cluster.Config{TopKeys: 1})
		test(t, node)
	})
}

func wantReported(t *testing.T, node *cluster.Node, want bool) {
	t.Helper()
	if got, err := ownlimit.IsReported(t.Context(), node, bucket.MustRule("api", "1/day")); got != want || err != nil {
		t.Errorf("IsReported(api) = %t, %v; want %t", got, err, want)
	}
}

func TestObserve(t *testing.T) {
	rule := bucket.MustRule
	fromFile := func(text string) *bucket.Rule {
		r := rule("api", text)
		ownlimit.MarkAsFromFile(r)
		return r
	}
	changed, _ := fromFile("10/hour").Apply(bucket.Change{Limits: []bucket.Limit{{Count: 50, Per: time.Hour}}})
	for name, tt := range map[string]struct {
		chosen []*bucket.Rule
		want   bool
	}{
		"one rule":             {[]*bucket.Rule{rule("api", "10/hour"), rule("api", "10/hour").LowPriority(20)}, false},
		"plans":                {[]*bucket.Rule{rule("api@free", "10/hour"), rule("api@gold", "50/hour")}, false},
		"a reloaded file":      {[]*bucket.Rule{fromFile("10/hour"), fromFile("3/hour").LowPriority(20), fromFile("10/hour")}, false},
		"another name":         {[]*bucket.Rule{rule("search", "10/hour"), rule("search", "50/hour")}, false},
		"tenants":              {[]*bucket.Rule{rule("api", "10/hour"), rule("api", "50/hour")}, true},
		"tenants of one plan":  {[]*bucket.Rule{rule("api@gold", "10/hour"), rule("api@gold", "10/day")}, true},
		"a changed file's one": {[]*bucket.Rule{changed}, true},
	} {
		t.Run(name, func(t *testing.T) {
			withNode(t, func(t *testing.T, node *cluster.Node) {
				for _, r := range tt.chosen {
					ownlimit.Observe(t.Context(), node, r)
				}
				wantReported(t, node, tt.want)
			})
		})
	}
}

// A program replaces its rule once, and then always chooses the new one.
func TestReportExpires(t *testing.T) {
	withNode(t, func(t *testing.T, node *cluster.Node) {
		ownlimit.Observe(t.Context(), node, bucket.MustRule("api", "10/hour"))
		for _, want := range []bool{true, false} {
			ownlimit.Observe(t.Context(), node, bucket.MustRule("api", "50/hour"))
			time.Sleep(23*time.Hour + time.Minute)
			wantReported(t, node, want)
		}
	})
}

// Customers keep their usage through quiet days, and so the report must last too.
func TestReportLastsForTheLongestPeriod(t *testing.T) {
	for text, days := range map[string]time.Duration{
		"5/second; 1000/month calendar": 31, "9 per 3 days sliding": 6,
	} {
		withNode(t, func(t *testing.T, node *cluster.Node) {
			ownlimit.Report(t.Context(), node, bucket.MustRule("api@gold", text))
			ownlimit.Report(t.Context(), node, bucket.MustRule("api@trial", "5/day"))
			time.Sleep(days*bucket.Day + time.Hour)
			wantReported(t, node, true)
			time.Sleep(2 * bucket.Day)
			wantReported(t, node, false)
		})
	}
}

// A block lasts at most a year.
func TestReportOfALongerPeriod(t *testing.T) {
	withNode(t, func(t *testing.T, node *cluster.Node) {
		ownlimit.Report(t.Context(), node, bucket.MustRule("api", "9 per 400 days"))
		time.Sleep(3 * bucket.Day)
		wantReported(t, node, true)
	})
}

func TestReportsAreCheapAndInvisible(t *testing.T) {
	withNode(t, func(t *testing.T, node *cluster.Node) {
		a, b := bucket.MustRule("api", "10/hour"), bucket.MustRule("api", "50/hour")
		allocs := testing.AllocsPerRun(100, func() {
			ownlimit.Report(t.Context(), node, a)
			ownlimit.Observe(t.Context(), node, a)
			ownlimit.Observe(t.Context(), node, b)
		})
		if top, decisions := node.TopKeys(), node.Metrics().Decisions; allocs > 0 || len(top) > 0 || len(decisions) > 0 {
			t.Errorf("got %v allocations, the top keys %v and the decisions %v; want none", allocs, top, decisions)
		}
		wantReported(t, node, true)
	})
}

func TestChoicesAreBounded(t *testing.T) {
	withNode(t, func(t *testing.T, node *cluster.Node) {
		for i := range 1100 {
			ownlimit.Observe(t.Context(), node, bucket.MustRule(fmt.Sprint("tenant ", i), "1/day"))
		}
		if got := len(ownlimit.Unlisted(node, nil)); got != 1000 {
			t.Errorf("len(Unlisted()) = %d, want 1000", got)
		}
	})
}
