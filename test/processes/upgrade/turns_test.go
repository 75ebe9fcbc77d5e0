//go:build nightly

package upgrade

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/test/processes/child"
	"github.com/shoal-dev/shoal/test/processes/earlier"
)

// Callers book and cancel turns at both builds through an upgrade and a rollback, and no two have the same
// turn.
func TestBookedTurnsOfEarlierCommit(t *testing.T) {
	old, this, names := earlier.Test(t, "replica_test.go"), os.Args[0], []string{"a", "b", "c"}
	s := newService(t, "")
	s.start(old, names...)
	b := &backlog{service: s, isUpgraded: map[string]bool{}, turns: map[string][]bookedTurn{}}
	b.churn()
	for _, program := range []string{this, old} {
		for _, name := range names {
			s.remove(name).stop()
			s.start(program, name)
			b.isUpgraded[name] = program == this
			b.churn()
		}
	}
}

// backlog holds turns of the rule queue. They are a minute apart, so the machine's speed can't blur them.
type backlog struct {
	*service
	isUpgraded map[string]bool         // by replica
	turns      map[string][]bookedTurn // by key
}

type bookedTurn struct {
	time    time.Time
	receipt string
}

func (b *backlog) anyReplica() string { return pick(slices.Collect(maps.Keys(b.replicas))) }

// churn books three turns of each key, and cancels two, each at any replica.
func (b *backlog) churn() {
	for i := range 20 {
		key := fmt.Sprint(i)
		for range 3 {
			b.turns[key] = append(b.turns[key], b.book(key))
		}
		for range 2 {
			// The first turn is used at once, so it can't be cancelled.
			b.cancel(key, 1+rand.N(len(b.turns[key])-1))
		}
	}
}

// book books a distant turn. A ticket of the earlier commit is one, but this build books them only for /take.
func (b *backlog) book(key string) bookedTurn {
	name := b.anyReplica()
	path, body := "/take", fmt.Appendf(nil, `{"rule": "queue", "key": %q}`, key)
	if !b.isUpgraded[name] {
		path, body = "/wait", fmt.Appendf(nil, `{"rule": "queue", "key": %q, "book_within": 3600}`, key)
	}
	body, err := child.Call[Post, []byte](b.replicas[name].Process, "Post", Post{path, body})
	must(b.t, err)
	var answer struct {
		Delay   float64
		Receipt string
	}
	must(b.t, json.Unmarshal(body, &answer))
	turn := bookedTurn{time.Now().Add(time.Duration(answer.Delay * float64(time.Second))), answer.Receipt}
	if slices.ContainsFunc(b.turns[key], turn.isSame) {
		b.t.Errorf("%s at %s has given key %s a turn that another caller has: %s", path, name, key, body)
	}
	return turn
}

func (u bookedTurn) isSame(other bookedTurn) bool {
	return u.time.Sub(other.time).Abs() < time.Minute/2
}

func (b *backlog) cancel(key string, i int) {
	_, err := b.replicas[b.anyReplica()].post("/settle", map[string]any{"rule": "queue", "key": key, "receipt": b.turns[key][i].receipt, "cost": 0})
	must(b.t, err)
	b.turns[key] = slices.Delete(b.turns[key], i, i+1)
}
