package membership

import (
	"encoding/binary"
	"errors"
	"net/netip"

	"github.com/shoal-dev/shoal/transport"
)

// metadata is everything that a replica tells by gossip, besides the name and the incarnation.
// memberlist allows 512 bytes, and sends all bytes with every change.
//
//	version (1 byte) | generation (8) | fingerprint (8) | flags (1) | length of the address (1) | address
//
// All replicas read the metadata. So later versions may only add bytes at the end.
type metadata struct {
	version     uint8  // received only: the latest version of the protocol that the replica knows
	generation  uint64 // orders the incarnations of one name: the highest is alive
	fingerprint uint64 // of the digest key
	leaving     bool
	address     string // IP:port, at which other replicas reach the replica now
}

const (
	metadataBytes = 19 // without the address
	flagLeaving   = 1 << 0
)

var errMetadata = errors.New("cluster: an old version of the protocol, or malformed metadata")

func (d metadata) encode() []byte {
	b := []byte{transport.Latest}
	b = binary.BigEndian.AppendUint64(b, d.generation)
	b = binary.BigEndian.AppendUint64(b, d.fingerprint)
	var flags byte
	if d.leaving {
		flags = flagLeaving
	}
	return append(append(b, flags, byte(len(d.address))), d.address...)
}

func decodeMetadata(b []byte) (d metadata, err error) {
	if len(b) < metadataBytes || b[0] < transport.Oldest || len(b) < metadataBytes+int(b[18]) {
		return metadata{}, errMetadata
	}
	address := string(b[metadataBytes:][:b[18]])
	if _, err := netip.ParseAddrPort(address); err != nil {
		return metadata{}, errMetadata
	}
	return metadata{
		version: b[0], generation: binary.BigEndian.Uint64(b[1:]), fingerprint: binary.BigEndian.Uint64(b[9:]),
		leaving: b[17]&flagLeaving != 0, address: address,
	}, nil
}
