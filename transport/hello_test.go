package transport

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/metadata"
)

// validHello returns headers that readHello accepts.
func validHello() []byte {
	return fmt.Appendf(nil, "%d\n%s\n%s", Latest, idText(2), idText(1))
}

// readHello reads lines as the headers of a hello, for FuzzFrames.
func readHello(t *testing.T, lines []byte) {
	names := []string{headerVersion, headerIncarnation, headerReceiver}
	md := metadata.MD{}
	for i, value := range strings.Split(string(lines), "\n") {
		md.Append(names[i%len(names)], value)
	}
	from, version, err := checkHello(metadata.NewIncomingContext(t.Context(), md), 1)
	matches := first(md, headerReceiver) == idText(1)
	if err == nil && (!matches || from == 0 || version < Oldest || version > Latest) {
		t.Errorf("%q was accepted: incarnation %d, version %d", md, from, version)
	}
}
