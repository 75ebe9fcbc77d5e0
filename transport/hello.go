package transport

import (
	"context"
	"fmt"
	"strconv"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// A replica begins each stream with a hello, in gRPC's metadata. A server rejects a peer that wants to reach
// another incarnation.
const (
	headerVersion     = "shoal-version"
	headerIncarnation = "shoal-incarnation" // of the sender
	headerReceiver    = "shoal-receiver"    // the incarnation that the sender wants to reach
)

// withHello adds the hello to the headers of a stream to the peer. All frames then have the version.
func (c *PeerConfig) withHello(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx,
		headerVersion, strconv.Itoa(int(c.Version)),
		headerIncarnation, idText(c.Self),
		headerReceiver, idText(c.Incarnation))
}

// checkHello returns the incarnation of the sender and the version of the frames, or an error if the
// hello isn't meant for the incarnation self.
func checkHello(ctx context.Context, self uint64) (from uint64, version uint8, err error) {
	md, _ := metadata.FromIncomingContext(ctx)
	get := func(key string) string { return first(md, key) }
	from, err = strconv.ParseUint(get(headerIncarnation), 16, 64)
	wanted, _ := strconv.Atoi(get(headerVersion))
	switch {
	case wanted < Oldest || wanted > Latest:
		return 0, 0, status.Errorf(codes.FailedPrecondition, "shoal: the peer has version %q of the protocol, this replica knows %d to %d", get(headerVersion), Oldest, Latest)
	case err != nil || from == 0:
		return 0, 0, status.Errorf(codes.FailedPrecondition, "shoal: the peer's incarnation is %q; a replica needs one that is not 0", get(headerIncarnation))
	case get(headerReceiver) != idText(self):
		return 0, 0, status.Errorf(codes.NotFound, "shoal: the peer wants to reach incarnation %q, but incarnation %s has the address", get(headerReceiver), idText(self))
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
