package httpapi_test

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/credential"
	"github.com/shoal-dev/shoal/contrib/httpapi"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/internal/testutil/size"
)

func TestLimitInTheCall(t *testing.T) {
	simulate(t, func(s *server) {
		with := func(fields string) string {
			return `{"rule": "quota", "key": "a", "limit": "500/minute fixed"` + fields + `}`
		}
		receipt := s.receiptOf(s.post("/take", with(`, "cost": 300`)))
		s.expect(s.post("/settle", with(fmt.Sprintf(`, "receipt": %q, "cost": 400`, receipt))), 200, `"remaining":100,`)
		s.expect(s.post("/peek", with(`, "cost": 101`)), 429, `"limit":"500 per 1 minute fixed"`)
		s.expect(s.post("/wait", with(`, "cost": 100, "wait": 1`)), 200, `"remaining":0,`)
		s.expect(s.post("/usage", with("")), 200, `"capacity":1000,"used":500,`) // the other limit stays
		s.expect(s.post("/take", `{"rule": "quota", "key": "a", "limit": "600/minute fixed"}`), 200, `"remaining":99,`)
		s.expect(s.post("/take", `{"rule": "quota", "key": "b", "cost": 101}`), 429, `"limit":"100 per 1 minute fixed"`)

		rule, _ := s.rule("quota")
		s.change(rule, "7/minute fixed")
		s.expect(s.post("/take", `{"rule": "quota", "key": "c", "limit": "500/minute fixed"}`), 200, `"remaining":6,`)
	})
}

func TestLimitFollowsAReloadedRule(t *testing.T) {
	simulate(t, func(s *server) {
		var rule *bucket.Rule
		current := func(string) (*bucket.Rule, bool) { return rule, true }
		s.Handler, _ = httpapi.New(s.node, httpapi.Options{Rule: current, Token: credential.New(token)})
		const body = `{"rule": "api", "key": "a", "limit": "0/minute"}`
		rule = bucket.MustRule("api", "10/minute")
		s.expect(s.post("/take", body), 429, "")
		rule = bucket.MustRule("api", "10/minute; mode off")
		s.expect(s.post("/take", body), 200, "")
	})
}

// Each call brings a new key and a new limit. Once the buckets have filled MaxMemory, and the node's
// ring of receipts is full, further limits must take no memory.
func TestOwnLimitsTakeBoundedMemory(t *testing.T) {
	size.Long(t)
	const callsToFill, maxGrowth = 20_000, 2 << 20
	node := setup.Node(t, cluster.Config{MaxMemory: 8 << 20})
	handler, err := httpapi.New(node, httpapi.Options{Rule: httpapi.Rules(bucket.MustRule("api", "10/day")), Token: credential.New(token)})
	setup.Must(t, err)
	s := &server{T: t, Handler: handler}
	var filled int64
	calls := size.Of(20_000, 20_000, 1_000_000)
	for i := range callsToFill + calls {
		if i == callsToFill {
			filled = liveHeap()
		}
		s.expect(s.post("/take", fmt.Sprintf(`{"rule": "api", "key": "%d", "limit": "%d/day"}`, i, 1_000_000+i)), 200, "")
	}
	if growth := liveHeap() - filled; growth > maxGrowth {
		t.Errorf("the heap grew by %d bytes with %d further limits, want at most %d", growth, calls, maxGrowth)
	}
	runtime.KeepAlive(handler)
}

func liveHeap() int64 {
	for range 3 { // package unique frees its values one or two cycles after their last use
		runtime.GC()
	}
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}
