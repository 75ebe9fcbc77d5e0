package transport

import (
	"context"
	"fmt"
	"strconv"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// Hello is how a replica introduces itself, in gRPC's metadata. A server rejects a peer that has
// another digest key, or wants to reach another incarnation.
type Hello struct {
	Fingerprint uint64 // of the digest key
	Incarnation uint64 // of the sender, not 0
}

const (
	headerVersion     = "shoal-version"
	headerFingerprint = "shoal-digest-key"
	headerIncarnation = "shoal-incarnation" // of the sender
	headerReceiver    = "shoal-receiver"    // the incarnation that the sender wants to reach
)

// attach adds the hello to the headers of a stream or a call to the given incarnation. All frames then have
// the given version.
func (h Hello) attach(ctx context.Context, receiver uint64, version uint8) context.Context {
	return metadata.AppendToOutgoingContext(ctx,
		headerVersion, strconv.Itoa(int(version)),
		headerFingerprint, idText(h.Fingerprint),
		headerIncarnation, idText(h.Incarnation),
		headerReceiver, idText(receiver))
}

// check returns the incarnation of the sender and the version of the frames, or an error if the sender's
// hello doesn't match.
func (h Hello) check(ctx context.Context) (from uint64, version uint8, err error) {
	md, _ := metadata.FromIncomingContext(ctx)
	get := func(key string) string { return first(md, key) }
	from, err = strconv.ParseUint(get(headerIncarnation), 16, 64)
	wanted, _ := strconv.Atoi(get(headerVersion))
	switch {
	case wanted < Oldest || wanted > Latest:
		return 0, 0, status.Errorf(codes.FailedPrecondition, "shoal: the peer has version %q of the protocol, this replica knows %d to %d", get(headerVersion), Oldest, Latest)
	case get(headerFingerprint) != idText(h.Fingerprint):
		return 0, 0, status.Error(codes.FailedPrecondition, "shoal: the peer has another DigestKey; all replicas need the same key")
	case err != nil || from == 0:
		return 0, 0, status.Errorf(codes.FailedPrecondition, "shoal: the peer's incarnation is %q; a replica needs one that is not 0", get(headerIncarnation))
	case get(headerReceiver) != idText(h.Incarnation):
		return 0, 0, status.Errorf(codes.NotFound, "shoal: the peer wants to reach incarnation %q, but incarnation %s has the address", get(headerReceiver), idText(h.Incarnation))
	}
	return from, uint8(wanted), nil
}

// idText returns the form of an identity in headers.
func idText(id uint64) string { return fmt.Sprintf("%016x", id) }

func first(md metadata.MD, key string) string {
	if v := md.Get(key); len(v) > 0 {
		return v[0]
	}
	return ""
}
