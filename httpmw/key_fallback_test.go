package httpmw_test

import (
	"fmt"
	"io"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/exception"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// servedOf sends requests as a user, and returns how many are served.
func servedOf(h http.Handler, user string, requests int) (served int) {
	for range requests {
		if send(h, "GET", "/", "X-User", user).Code == http.StatusOK {
			served++
		}
	}
	return served
}

// A deploy changes the key function of a quota. A fallback keeps what is known under each customer's
// name, and a change of the keys loses it, as docs/keys.md says.
func TestDeployChangesTheKeyFunction(t *testing.T) {
	type result struct{ usedUp, blocked, overridden, raised, excepted, usage int }
	kept, lost := result{0, 0, 0, 500, 200, 70}, result{100, 100, 100, 100, 100, 40}
	for name, tt := range map[string]struct {
		key  httpmw.Key
		want result
	}{
		"an address":    {httpmw.FirstOf(userKey, httpmw.ClientIP()), kept},
		"Exempt":        {httpmw.FirstOf(userKey, httpmw.Exempt()), kept},
		"two fallbacks": {httpmw.FirstOf(userKey, httpmw.Bearer(), httpmw.ClientIP()), kept},
		"a new first":   {httpmw.FirstOf(httpmw.Bearer(), userKey), lost},
		"Hashed":        {httpmw.Hashed(userKey), lost},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				must := func(_ any, err error) {
					t.Helper()
					setup.Must(t, err)
				}
				ctx, node, quota := t.Context(), newNode(t), bucket.MustRule("quota", "100/month calendar")
				twice, _ := bucket.ParseChange("200/month calendar")
				exception.AttachTables(quota, exception.NewTable([]exception.Exception{{Key: "excepted", Change: twice}}), nil)
				until := time.Now().Add(bucket.Day)
				must(node.Override(ctx, cluster.Override{Rule: "quota", Key: "overridden", Block: true, Until: until, By: "ann"}))
				must(node.Override(ctx, cluster.Override{Rule: "quota", Key: "raised", Change: "500/month calendar", Until: until, By: "ann"}))
				must(nil, node.Block(ctx, quota, "blocked", bucket.Day))
				before := newLimit(node, quota, userKey)(silent())
				servedOf(before, "used up", 100)
				servedOf(before, "acme", 40)

				after := newLimit(node, quota, tt.key, logTo(io.Discard))(silent())
				servedOf(after, "acme", 30)
				usage, err := node.Usage(ctx, quota, "acme")
				must(nil, err)
				got := result{
					usedUp: servedOf(after, "used up", 101), blocked: servedOf(after, "blocked", 101), overridden: servedOf(after, "overridden", 101),
					raised: servedOf(after, "raised", 501), excepted: servedOf(after, "excepted", 201), usage: int(usage.Limits[0].Used),
				}
				if got != tt.want {
					t.Errorf("after the deploy: %+v, want %+v", got, tt.want)
				}
			})
		})
	}
}

// FirstOf passes on a long key of its first function, so nothing behind it may keep that key.
func TestLongFirstKeysLeaveNoMemoryInUse(t *testing.T) {
	const keys, length = 100, 500_000
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	node := setup.Node(t, cluster.Config{TopKeys: keys})
	h := httpmw.New(node, httpmw.FirstOf(userKey, httpmw.ClientIP())).Rule("api", "1/hour").Wrap(silent())
	before := heap()
	for i := range keys {
		if got := servedOf(h, fmt.Sprint(i, strings.Repeat("a", length)), 2); got != 1 {
			t.Fatalf("%d of 2 requests are served, want 1", got)
		}
	}
	if grown := heap() - before; grown > keys*length/20 {
		t.Errorf("the heap has grown by %d bytes, want at most a twentieth of the keys' %d", grown, keys*length)
	}
	runtime.KeepAlive(h)
}
