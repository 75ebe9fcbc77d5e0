package snapshots

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"time"
)

// A snapshot is header and a text that is sealed by AES-256-GCM. The text has the time when the
// snapshot was saved, in nanoseconds since 1970 UTC, and the copies. The key derives from the secret of the
// digests. So the seal is also the checksum, and tells the snapshots of other clusters apart. Without a secret,
// everybody can make the key, and the seal is a checksum only.
const (
	magic   = "shoal snapshot "
	version = "3"
	header  = magic + version
)

var (
	errForeign = errors.New("the file is no snapshot")
	errVersion = errors.New("another version of Shoal saved the snapshot")
	errDamaged = errors.New("the snapshot is damaged, or comes from a replica with another secret or cluster name")
)

func newCipher(key []byte) cipher.AEAD {
	block, err := aes.NewCipher(key)
	if err != nil {
		panic(err) // impossible with 32 bytes
	}
	sealed, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		panic(err) // impossible with AES
	}
	return sealed
}

// textStart returns the start of a text: free bytes for the time.
func textStart() []byte { return make([]byte, 8) }

// seal returns a snapshot. The text begins with textStart.
func seal(key cipher.AEAD, text []byte, saved time.Time) []byte {
	binary.BigEndian.PutUint64(text, uint64(saved.UnixNano()))
	return key.Seal([]byte(header), nil, text, []byte(header))
}

// open returns the copies in a snapshot.
func open(key cipher.AEAD, b []byte) (copies []byte, saved time.Time, err error) {
	switch {
	case len(b) < len(header) || string(b[:len(magic)]) != magic:
		return nil, time.Time{}, errForeign
	case string(b[:len(header)]) != header:
		return nil, time.Time{}, errVersion
	}
	text, err := key.Open(nil, nil, b[len(header):], []byte(header))
	if err != nil || len(text) < 8 {
		return nil, time.Time{}, errDamaged
	}
	return text[8:], time.Unix(0, int64(binary.BigEndian.Uint64(text))), nil
}
