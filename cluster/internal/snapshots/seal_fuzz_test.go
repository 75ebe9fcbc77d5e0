package snapshots

import (
	"bytes"
	"testing"
	"time"
)

// FuzzSnapshot reads any bytes as the name of a snapshot, as a snapshot, and as the sealed text: without
// a secret every program can seal a text. FuzzOwnershipMessages reads the copies in the text.
func FuzzSnapshot(f *testing.F) {
	key := newCipher(make([]byte, 32))
	f.Add([]byte(snapshotName{1, 2, 3}.String()))
	f.Add(seal(key, append(textStart(), "copies"...), time.Unix(1, 0)))
	f.Add([]byte{1})
	f.Fuzz(func(t *testing.T, b []byte) {
		if n, ok := parseName(string(b)); ok && n.String() != string(b) {
			t.Errorf("the name %q became %v", b, n)
		}
		if copies, saved, err := open(key, b); err == nil && (string(copies) != "copies" || saved.UnixNano() != 1e9) {
			t.Errorf("a changed snapshot has %q from %v", copies, saved)
		}
		start := len(textStart())
		copies, _, err := open(key, key.Seal([]byte(header), nil, b, []byte(header)))
		if (err == nil) != (len(b) >= start) || err == nil && !bytes.Equal(copies, b[start:]) {
			t.Errorf("the text %x became %x, %v", b, copies, err)
		}
	})
}
