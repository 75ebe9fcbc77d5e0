package transport

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/metadata"
)

// validHello returns headers that readHello accepts.
func validHello() []byte {
	return fmt.Appendf(nil, "%d\n%s\n%s\n%s", Latest, idText(7), idText(2), idText(1))
}

// readHello reads lines as the headers of a hello, for FuzzFrames.
func readHello(t *testing.T, lines []byte) {
	names := []string{headerVersion, headerFingerprint, headerIncarnation, headerReceiver}
	md := metadata.MD{}
	for i, value := range strings.Split(string(lines), "\n") {
		md.Append(names[i%len(names)], value)
	}
	from, version, err := Hello{Fingerprint: 7, Incarnation: 1}.check(metadata.NewIncomingContext(t.Context(), md))
	matches := first(md, headerFingerprint) == idText(7) && first(md, headerReceiver) == idText(1)
	if err == nil && (!matches || from == 0 || version < Oldest || version > Latest) {
		t.Errorf("%q was accepted: incarnation %d, version %d", md, from, version)
	}
}
