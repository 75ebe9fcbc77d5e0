package snapshots

import (
	"bytes"
	"testing"
	"time"
)

// FuzzSnapshot reads any bytes as the name of a snapshot, as a snapshot, and as the sealed text:
// without a secret every program can seal a text. FuzzOwnershipMessages reads the copies in the
// text.
func FuzzSnapshot(f *testing.F) {
	keys, name := newKeyring(make([]byte, 32)), snapshotName{1, 2, 3, 0}
	f.Add([]byte(name.String()))
	f.Add(keys.seal(name, []byte("copies"), time.Unix(1, 0)))
	f.Add([]byte{1})
	f.Fuzz(func(t *testing.T, b []byte) {
		if n, ok := parseName(string(b)); ok && n.String() != string(b) {
			t.Errorf("the name %q became %v", b, n)
		}
		content, saved, err := keys.open(name, b)
		if err == nil && (string(content) != "copies" || saved.UnixNano() != 1e9) {
			t.Errorf("a changed snapshot has %q from %v", content, saved)
		}
		if _, _, err := keys.open(snapshotName{1, overridesPart, 3, 0}, b); err == nil {
			t.Error("a renamed snapshot was opened")
		}
		content, _, _ = keys.open(name, keys[0].Seal([]byte(keys[0].prefix), nil, compress(b), associatedData(name)))
		if !bytes.Contains(b, content) {
			t.Errorf("the text %x became %x", b, content)
		}
	})
}
