package snapshots

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoal-dev/shoal/internal/pb"
)

// A snapshot is the header, and then the message Snapshot of transport/shoal.proto, sealed by
// AES-256-GCM. The seal also covers the name, so a snapshot can't pose as another. The key derives
// from the secret. So the seal is also the checksum, and tells the snapshots of other clusters apart.
// Without a secret, everybody can make the key, and the seal is only a checksum.
//
// The version changes only with the seal. New contents are new fields.
const (
	magic   = "shoal snapshot "
	version = "4"
	header  = magic + version
)

var (
	errForeign = errors.New("the file is no snapshot")
	errVersion = errors.New("another version of Shoal saved the snapshot")
	errDamaged = errors.New("the snapshot is damaged or renamed, or comes from a replica with another secret or cluster name")
)

// keyring has the key that seals, and then further keys that only open.
type keyring []cipher.AEAD

func newKeyring(keys ...[]byte) (ring keyring) {
	for _, key := range keys {
		block, err := aes.NewCipher(key)
		if err != nil {
			panic(err) // impossible with 32 bytes
		}
		aead, err := cipher.NewGCMWithRandomNonce(block)
		if err != nil {
			panic(err) // impossible with AES
		}
		ring = append(ring, aead)
	}
	return ring
}

// seal returns a snapshot.
func (k keyring) seal(name snapshotName, content []byte, saved time.Time) []byte {
	plain := pb.Append(nil, &pb.Snapshot{Saved: saved.UnixNano(), Content: content})
	return k[0].Seal([]byte(header), nil, plain, associatedData(name))
}

// open returns the content of a snapshot.
func (k keyring) open(name snapshotName, b []byte) (content []byte, saved time.Time, err error) {
	if !bytes.HasPrefix(b, []byte(magic)) {
		return nil, time.Time{}, errForeign
	}
	encrypted, ok := bytes.CutPrefix(b, []byte(header))
	if !ok {
		return nil, time.Time{}, errVersion
	}
	for _, key := range k {
		plain, err := key.Open(nil, nil, encrypted, associatedData(name))
		if err != nil {
			continue
		}
		var snapshot pb.Snapshot
		if err := proto.Unmarshal(plain, &snapshot); err != nil {
			return nil, time.Time{}, err
		}
		return snapshot.Content, time.Unix(0, snapshot.Saved), nil
	}
	return nil, time.Time{}, errDamaged
}

func associatedData(name snapshotName) []byte { return []byte(header + name.String()) }
