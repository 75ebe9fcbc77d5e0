// This file replaces internal/pb/pb.go in the next release. Every message that the release writes, at
// every depth, has one more field.
package pb

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"
)

var (
	newField = protowire.AppendString(protowire.AppendTag(nil, 1000, protowire.BytesType), "new")
	written  sync.Map
)

func Append(b []byte, m proto.Message) []byte {
	_ = protorange.Range(m.ProtoReflect(), func(path protopath.Values) error {
		if inner, ok := path.Index(-1).Value.Interface().(protoreflect.Message); ok && inner.IsValid() {
			inner.SetUnknown(newField)
			record(inner)
		}
		return nil
	})
	b, err := proto.MarshalOptions{Deterministic: true}.MarshalAppend(b, m)
	if err != nil {
		panic(err)
	}
	return b
}

// record creates an empty file for each type and kind, which tells the test which messages had the
// field.
func record(m protoreflect.Message) {
	name := string(m.Descriptor().Name())
	if about, ok := m.Interface().(*PartitionMessage); ok {
		name = fmt.Sprint(about.Kind)
	}
	if _, known := written.LoadOrStore(name, true); !known {
		_ = os.WriteFile(filepath.Join(os.Getenv("WRITTEN"), name), nil, 0o600)
	}
}
