package membership

import (
	"fmt"
	"net/netip"

	"google.golang.org/protobuf/proto"

	"github.com/shoal-dev/shoal/internal/pb"
	"github.com/shoal-dev/shoal/transport"
)

// metadata is everything that a replica gossips about itself, besides its name and incarnation.
// memberlist allows 512 bytes, and sends all bytes with every change.
type metadata struct {
	version     uint8  // latest frame version that both replicas support; set only by decoding
	generation  uint64 // approximate start in Unix ms; the highest wins among incarnations of one name
	fingerprint uint64 // identifies the digest key
	leaving     bool
	askOnly     bool
	zone        string
	address     string // currently advertised IP:port
}

func (d metadata) encode() []byte {
	return pb.Append(nil, &pb.Metadata{
		FrameVersion: transport.Latest,
		Generation:   d.generation,
		Fingerprint:  d.fingerprint,
		Leaving:      d.leaving,
		AskOnly:      d.askOnly,
		Zone:         d.zone,
		Address:      d.address,
	})
}

func decodeMetadata(b []byte) (metadata, error) {
	var w pb.Metadata
	if err := proto.Unmarshal(b, &w); err != nil {
		return metadata{}, err
	}
	if w.FrameVersion < transport.Oldest {
		return metadata{}, fmt.Errorf("its frames have version %d, but this release needs at least %d; upgrade one release at a time", w.FrameVersion, transport.Oldest)
	}
	if _, err := netip.ParseAddrPort(w.Address); err != nil {
		return metadata{}, err
	}
	return metadata{
		version:     uint8(min(w.FrameVersion, transport.Latest)),
		generation:  w.Generation,
		fingerprint: w.Fingerprint,
		leaving:     w.Leaving,
		askOnly:     w.AskOnly,
		zone:        w.Zone,
		address:     w.Address,
	}, nil
}
