package cluster

import (
	"encoding/binary"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster/internal/slots"
)

// FuzzCalls sends any call to a node, directly and through a third replica. So the target reaches the
// header of relayed calls, and the rules in settings. The node must go on without a panic.
func FuzzCalls(f *testing.F) {
	rule := bucket.MustRule("api", "10/hour")
	other, err := Start(f.Context(), Config{})
	if err != nil {
		f.Fatal(err)
	}
	defer other.Close(f.Context())
	if err := other.SetRule(rule, "5/minute; policy deny", "alice"); err != nil {
		f.Fatal(err)
	}
	f.Add(settingsKind, other.settings.Encode())
	f.Add(relayKind, make([]byte, relayHeader))
	f.Add(relayKind, append(binary.BigEndian.AppendUint64(nil, 2), slots.UsageKind))
	f.Fuzz(func(t *testing.T, kind uint8, payload []byte) {
		synctest.Test(t, func(t *testing.T) {
			n := start(t, Config{})
			receiver := binary.BigEndian.AppendUint64(nil, uint64(n.slots.Self))
			_, _ = handler{n}.Call(t.Context(), 2, kind, payload)
			_, _ = handler{n}.Call(t.Context(), 2, relayKind, append(receiver, payload...))
			_, _ = n.Take(t.Context(), rule, "alice", 1) // a setting may cause an error
			time.Sleep(time.Second)
			if n.panics.Load() > 0 {
				t.Error("the node has panicked")
			}
		})
	})
}
