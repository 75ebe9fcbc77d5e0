package snapshots

import (
	"bytes"
	"compress/flate"
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"errors"
	"io"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoal-dev/shoal/internal/pb"
)

// A blob is the header, the ID of its key, and then the message Snapshot of
// transport/shoal.proto, compressed by DEFLATE and sealed by AES-256-GCM. The seal also covers the
// name, so a blob can't pose as another. The key derives from the secret. Without a secret,
// everybody can make the key, and the seal is only a checksum. The ID tells a changed configuration
// from damage.
//
// The version changes only with the seal. New contents are new fields.
const (
	magic   = "shoal snapshot "
	version = "6"
	header  = magic + version
)

var (
	errForeign  = errors.New("the file is not a snapshot")
	errVersion  = errors.New("another version of Shoal saved the snapshot")
	errDamaged  = errors.New("the snapshot is damaged or renamed")
	errOtherKey = errors.New("the snapshot was saved with another Cluster, Secret or DigestKey")
)

// keyring has the key that seals, and then further keys that only open.
type keyring []sealKey

type sealKey struct {
	cipher.AEAD
	prefix string // of each blob: the header and the key's ID
}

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
		id := sha256.Sum256(key)
		ring = append(ring, sealKey{aead, header + string(id[:8])})
	}
	return ring
}

// seal returns a snapshot.
func (k keyring) seal(name snapshotName, content []byte, saved time.Time) []byte {
	plain := pb.Append(nil, &pb.Snapshot{Saved: saved.UnixNano(), Content: content})
	return k[0].Seal([]byte(k[0].prefix), nil, compress(plain), associatedData(name))
}

// open returns the content of a snapshot.
func (k keyring) open(name snapshotName, b []byte) (content []byte, saved time.Time, err error) {
	if !bytes.HasPrefix(b, []byte(magic)) {
		return nil, time.Time{}, errForeign
	}
	if !bytes.HasPrefix(b, []byte(header)) {
		return nil, time.Time{}, errVersion
	}
	i := slices.IndexFunc(k, func(key sealKey) bool { return bytes.HasPrefix(b, []byte(key.prefix)) })
	if i < 0 {
		return nil, time.Time{}, errOtherKey
	}
	compressed, err := k[i].Open(nil, nil, b[len(k[i].prefix):], associatedData(name))
	if err != nil {
		return nil, time.Time{}, errDamaged
	}
	plain, err := io.ReadAll(flate.NewReader(bytes.NewReader(compressed)))
	if err != nil {
		return nil, time.Time{}, errDamaged
	}
	var snapshot pb.Snapshot
	if err := proto.Unmarshal(plain, &snapshot); err != nil {
		return nil, time.Time{}, err
	}
	return snapshot.Content, time.Unix(0, snapshot.Saved), nil
}

// compress removes what the partitions repeat: their histories and limits. With few changes, these
// are most of a snapshot.
func compress(plain []byte) []byte {
	var b bytes.Buffer
	w, _ := flate.NewWriter(&b, flate.BestSpeed) // the level is valid, and a Buffer never fails
	_, _ = w.Write(plain)
	_ = w.Close()
	return b.Bytes()
}

func associatedData(name snapshotName) []byte { return []byte(header + name.String()) }
