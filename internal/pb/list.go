package pb

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/shoal-dev/shoal/internal/unreadable"
)

// ReadList decodes a message that is a list, and skips the malformed elements. If the end of an
// element can't be found, the rest of the list counts as one skipped element.
func ReadList(b []byte, list proto.Message) (skipped unreadable.Items) {
	if proto.Unmarshal(b, list) == nil {
		return skipped
	}
	proto.Reset(list)
	for len(b) > 0 {
		_, _, size := protowire.ConsumeField(b)
		if size < 0 {
			skipped.Add(protowire.ParseError(size))
			break
		}
		one := list.ProtoReflect().New().Interface()
		if err := proto.Unmarshal(b[:size], one); err != nil {
			skipped.Add(err)
		} else {
			proto.Merge(list, one)
		}
		b = b[size:]
	}
	return skipped
}
