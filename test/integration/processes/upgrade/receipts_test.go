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

// Whichever release owns a key, a chain of receipts can pass through both in any order, and a replica
// refuses a receipt that it has settled itself.
func TestReceiptsOfEarlierCommit(t *testing.T) {
	const keys, others = 48, 5000
	names := []string{"old", "new"}
	s := newService(t, "")
	s.start(earlier.Test(t, "replica_test.go"), names[0])
	s.start(os.Args[0], names[1])
	type answer struct {
		Receipt string
		Limits  []struct{ Used int }
	}
	post := func(name, path string, key int, fields string) (a answer, err error) {
		request := Post{path, fmt.Appendf(nil, `{"rule": "fixed", "key": "%d"%s}`, key, fields)}
		body, err := child.Call[Post, []byte](s.replicas[name].Process, "Post", request)
		if err != nil {
			return a, err
		}
		err = json.Unmarshal(body, &a)
		return a, err
	}
	for key := range keys {
		at := func(step int) string { return names[key>>step&1] }
		_, err := post(at(0), "/take", key, fmt.Sprint(`, "cost": `, others))
		must(t, err)
		charge, err := post(at(0), "/take", key, `, "cost": 100`)
		must(t, err)
		for i, cost := range []int{30, 200, 70} {
			fields := fmt.Sprintf(`, "receipt": %q, "cost": %d`, charge.Receipt, cost)
			charge, err = post(at(i+1), "/settle", key, fields)
			must(t, err)
			if _, err := post(at(i+1), "/settle", key, fields); err == nil {
				t.Errorf("key %d: the %s replica has settled a receipt twice", key, at(i+1))
			}
		}
		if usage, err := post(at(0), "/usage", key, ""); err != nil || usage.Limits[0].Used != others+70 {
			t.Errorf("key %d: the usage is %+v, %v; want %d", key, usage.Limits, err, others+70)
		}
	}
}
