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

// A blob consists of the header, the ID of its key, and the Snapshot message of
// transport/shoal.proto, compressed with DEFLATE and sealed with AES-256-GCM. The seal also covers
// the name, so a blob can't pose as another. The key is derived from the secret. Without a secret,
// anybody can derive the key, and the seal is only a checksum. The key ID distinguishes a changed
// configuration from a damaged blob.
//
// The version changes only if this envelope does. New content goes into new protobuf fields.
const (
	magic   = "shoal snapshot "
	version = "6"
	header  = magic + version
)

var (
	errNotSnapshot = errors.New("the file is not a snapshot")
	errVersion     = errors.New("another version of Shoal saved the snapshot")
	errDamaged     = errors.New("the snapshot is damaged or renamed")
	errOtherKey    = errors.New("the snapshot was saved with another Cluster, Secret or DigestKey")
)

// A keyring lists the keys that can open snapshots. The first key also seals new ones.
type keyring []sealKey

type sealKey struct {
	cipher.AEAD
	prefix string // first bytes of each blob: the header and the key's ID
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

// seal compresses and encrypts content, and returns the blob to store under name.
func (k keyring) seal(name snapshotName, content []byte, saved time.Time) []byte {
	plain := pb.Append(nil, &pb.Snapshot{Saved: saved.UnixNano(), Content: content})
	return k[0].Seal([]byte(k[0].prefix), nil, compress(plain), associatedData(name))
}

// open decrypts a blob, and returns its content and the time at which it was saved.
func (k keyring) open(name snapshotName, b []byte) (content []byte, saved time.Time, err error) {
	if !bytes.HasPrefix(b, []byte(magic)) {
		return nil, time.Time{}, errNotSnapshot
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

// compress deflates a snapshot. Partitions repeat the same histories and limits, which make up most
// of a snapshot with few changes.
func compress(plain []byte) []byte {
	var b bytes.Buffer
	w, _ := flate.NewWriter(&b, flate.BestSpeed) // the level is valid, and a Buffer never fails
	_, _ = w.Write(plain)
	_ = w.Close()
	return b.Bytes()
}

func associatedData(name snapshotName) []byte { return []byte(header + name.String()) }
