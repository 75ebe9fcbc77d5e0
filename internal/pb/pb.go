// Package pb contains the generated Go types of transport/shoal.proto, which lists every message
// between replicas and in snapshots.
package pb

import "google.golang.org/protobuf/proto"

//go:generate sh generate.sh

// Append appends the encoding of a message to b. Equal messages have equal encodings.
func Append(b []byte, m proto.Message) []byte {
	b, err := proto.MarshalOptions{Deterministic: true}.MarshalAppend(b, m)
	if err != nil {
		panic(err) // only invalid UTF-8 in a string field fails, and user text is sent as bytes
	}
	return b
}
