package cluster

import (
	"testing"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster/internal/slots"
)

// FuzzCalls reads any bytes as a call about slots, and as settings with their rules. The node must go on
// without a panic.
func FuzzCalls(f *testing.F) {
	rule := bucket.MustRule("api", "10/hour")
	n, err := Start(f.Context(), Config{Bind: "127.0.0.1:0"})
	if err != nil {
		f.Fatal(err)
	}
	defer n.Close()
	withoutSettings := func() *Node { // Start would take too long for each input
		fresh := &Node{config: n.config, life: n.life}
		fresh.settings = fresh.newSettings(1)
		return fresh
	}
	sender := withoutSettings()
	if err := sender.SetRule(rule, "5/minute; policy deny", "alice"); err != nil {
		f.Fatal(err)
	}
	f.Add(sender.settings.Encode())
	f.Fuzz(func(t *testing.T, payload []byte) {
		_, _ = handler{n}.Call(t.Context(), 2, slots.UsageKind, payload)
		receiver := withoutSettings()
		_, _ = handler{receiver}.Call(t.Context(), 2, settingsKind, payload)
		_, _ = n.Peek(t.Context(), receiver.InForce(rule), "alice", 1) // a setting may cause an error
		if n.panics.Load() > 0 {
			t.Error("the node has panicked")
		}
	})
}
