package backchannel

import (
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// drawKey draws the key of a client that tries to name a spent bucket.
func drawKey(t *rapid.T) string {
	pieces := rapid.SampledFrom([]string{reservedPrefix, "of ", "ann", "\x00"})
	return strings.Join(rapid.SliceOfN(pieces, 0, 4).Draw(t, "key"), "")
}

func TestNoClientNamesASpentBucket(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		a, b := drawKey(t), drawKey(t)
		if holder, isSpentKey := ClientKey(EscapeKey(a)); isSpentKey {
			t.Errorf("the key %q names the spent bucket of %q", a, holder)
		}
		if EscapeKey(a) == UnrankedKey(b) {
			t.Errorf("the key %q names the record %q", a, b)
		}
		if a != b && EscapeKey(a) == EscapeKey(b) {
			t.Errorf("the keys %q and %q share a bucket", a, b)
		}
		if holder, isSpentKey := ClientKey(SpentKey(a)); !isSpentKey || holder != a {
			t.Errorf("the spent bucket of %q maps back to %q, %v; want the original key", a, holder, isSpentKey)
		}
	})
}
