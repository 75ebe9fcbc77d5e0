package cluster

import (
	"testing"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster/internal/slots"
)

// FuzzCalls reads any bytes as a call about slots, and as overrides with their changes. The node
// must go on without a panic.
func FuzzCalls(f *testing.F) {
	rule := bucket.MustRule("api", "10/hour")
	n := start(f, Config{Bind: "127.0.0.1:0"})
	withoutOverrides := func() *Node { // Start would take too long for each input
		fresh := &Node{config: n.config, life: n.life, members: n.members, ownership: n.ownership}
		fresh.digestKey.Store(n.digestKey.Load())
		fresh.overrides = fresh.newOverrides()
		return fresh
	}
	sender := withoutOverrides()
	if err := override(sender, rule, "5/hour; mode shadow"); err != nil {
		f.Fatal(err)
	}
	f.Add(sender.overrides.Encode())
	f.Fuzz(func(t *testing.T, payload []byte) {
		_, _ = handler{n}.Call(t.Context(), 2, slots.CountsKind, payload)
		receiver := withoutOverrides()
		_, _ = handler{receiver}.Call(t.Context(), 2, overridesCallKind, payload)
		_, _ = n.Peek(t.Context(), receiver.InForce(rule, "alice"), "alice", 1)
		if n.panics.Load() > 0 {
			t.Error("the node has panicked")
		}
	})
}
