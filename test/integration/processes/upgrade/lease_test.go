//go:build nightly

package upgrade

import (
	"encoding/json"
	"fmt"
	"os"
	"testing"

	"github.com/shoal-dev/shoal/test/processes/child"
	"github.com/shoal-dev/shoal/test/processes/earlier"
)

// The slots that the earlier commit has granted stay taken through an upgrade and a rollback.
func TestLeasesOfEarlierCommit(t *testing.T) {
	const keys = 30
	old, this, names := earlier.Test(t, "replica_test.go"), os.Args[0], []string{"a", "b"}
	s := newService(t, "")
	s.start(old, names...)
	post := func(path, format string, args ...any) []byte {
		body, err := child.Call[Post, []byte](s.replicas["a"].Process, "Post", Post{path, fmt.Appendf(nil, format, args...)})
		must(t, err)
		return body
	}
	check := func(after string, wantFree bool) {
		for key := range keys {
			if isFree, err := child.Call[string, bool](s.replicas["b"].Process, "IsSlotFree", fmt.Sprint(key)); isFree != wantFree || err != nil {
				t.Errorf("after %s, IsSlotFree(%d) = %t, %v; want %t", after, key, isFree, err, wantFree)
			}
		}
	}
	slots := make([]struct{ Slot string }, keys)
	for key := range slots {
		must(t, json.Unmarshal(post("/acquire", `{"rule": "exports", "key": "%d", "ttl": 3600}`, key), &slots[key]))
	}
	for _, program := range []string{this, old} {
		for _, name := range names {
			s.remove(name).stop()
			s.start(program, name)
			check("a restart of "+name, false)
		}
	}
	for key, held := range slots {
		post("/release", `{"rule": "exports", "key": "%d", "slot": %q}`, key, held.Slot)
	}
	check("the release", true)
}
