package pb

import (
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/shoal-dev/shoal/internal/testutil/golden"
)

// Each message has a file NAME.txtpb with a value for every field. Its first line is a comment with
// the encoded message. When a message gains fields, it gets one more file, named after the first of
// them.
func TestGoldenMessages(t *testing.T) {
	source, err := os.ReadFile("../../transport/shoal.proto")
	if err != nil {
		t.Fatal(err)
	}
	for _, match := range regexp.MustCompile(`(?m)^message (\w+)`).FindAllStringSubmatch(string(source), -1) {
		name := match[1]
		m := newMessage(t, name)
		golden.Read(t, name+".txtpb", sample(m))
		if fields := fieldsWithoutSample(t, m); len(fields) > 0 {
			golden.Read(t, name+"."+fields[0]+".txtpb", sample(m))
		}
	}
	for _, path := range glob(t, "*.txtpb") {
		if got, want := decode(t, path); !proto.Equal(got, want) {
			t.Errorf("%s now means\n%v\nand not\n%v", path, got, want)
		}
	}
}

// Each value of an enum keeps its number. A new value needs a line in enums.txt.
func TestGoldenEnums(t *testing.T) {
	var lines strings.Builder
	protoregistry.GlobalTypes.RangeEnums(func(e protoreflect.EnumType) bool {
		if d := e.Descriptor(); d.ParentFile().Package() == "shoal.v1" {
			for i := range d.Values().Len() {
				fmt.Fprintln(&lines, d.Values().Get(i).FullName(), d.Values().Get(i).Number())
			}
		}
		return true
	})
	golden.Same(t, "enums.txt", []byte(strings.Join(slices.Sorted(strings.Lines(lines.String())), "")))
}

func glob(t *testing.T, pattern string) []string {
	paths, err := filepath.Glob(filepath.Join(golden.Dir, pattern))
	if err != nil {
		t.Fatal(err)
	}
	return paths
}

func newMessage(t *testing.T, name string) protoreflect.Message {
	messageType, err := protoregistry.GlobalTypes.FindMessageByName(protoreflect.FullName("shoal.v1." + name))
	if err != nil {
		t.Fatalf("message %s: %v; was it removed, or is \"go generate\" missing?", name, err)
	}
	return messageType.New()
}

// decode returns what the encoded message in a file means now, and what it meant when it was
// written.
func decode(t *testing.T, path string) (got, want proto.Message) {
	name, _, _ := strings.Cut(filepath.Base(path), ".")
	got, want = newMessage(t, name).Interface(), newMessage(t, name).Interface()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	comment, _, _ := strings.Cut(string(text), "\n")
	encoded, err := hex.DecodeString(strings.TrimPrefix(comment, "# "))
	if err := errors.Join(err, proto.Unmarshal(encoded, got), prototext.Unmarshal(text, want)); err != nil {
		t.Fatalf("decoding %s: %v", path, err)
	}
	return got, want
}

// fieldsWithoutSample returns the fields that no golden file of a message sets.
func fieldsWithoutSample(t *testing.T, m protoreflect.Message) (names []string) {
	all := m.New()
	for _, path := range glob(t, string(m.Descriptor().Name())+".*") {
		_, values := decode(t, path)
		proto.Merge(all.Interface(), values)
	}
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		if !all.Has(fields.Get(i)) {
			names = append(names, string(fields.Get(i).Name()))
		}
	}
	return names
}

// sample returns the content of a golden file for a type of message.
func sample(m protoreflect.Message) []byte {
	filled := fill(m.New()).Interface()
	text := strings.ReplaceAll(prototext.Format(filled), ":  ", ": ") // Format adds spaces at random
	return fmt.Appendf(nil, "# %x\n%s", Append(nil, filled), text)
}

// fill sets all fields of m.
func fill(m protoreflect.Message) protoreflect.Message {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		switch f := fields.Get(i); {
		case f.IsMap():
			m.Mutable(f).Map().Set(scalar(f.MapKey()).MapKey(), scalar(f.MapValue()))
		case f.IsList() && f.Message() != nil:
			fill(m.Mutable(f).List().AppendMutable().Message())
		case f.IsList():
			m.Mutable(f).List().Append(scalar(f))
		case f.Message() != nil:
			fill(m.Mutable(f).Message())
		default:
			m.Set(f, scalar(f))
		}
	}
	return m
}

// scalar returns a value that differs between fields, and that needs the whole width and the sign
// of its type.
func scalar(f protoreflect.FieldDescriptor) protoreflect.Value {
	number := int64(f.Number())
	switch f.Kind() {
	case protoreflect.BoolKind:
		return protoreflect.ValueOf(true)
	case protoreflect.StringKind:
		return protoreflect.ValueOf(string(f.Name()))
	case protoreflect.BytesKind:
		return protoreflect.ValueOf([]byte("\xff" + f.Name()))
	case protoreflect.EnumKind:
		return protoreflect.ValueOf(f.Enum().Values().Get(1).Number())
	case protoreflect.Int32Kind, protoreflect.Sint32Kind, protoreflect.Sfixed32Kind:
		return protoreflect.ValueOf(int32(-2e9 - number))
	case protoreflect.Uint32Kind, protoreflect.Fixed32Kind:
		return protoreflect.ValueOf(uint32(4e9 + number))
	case protoreflect.Int64Kind, protoreflect.Sint64Kind, protoreflect.Sfixed64Kind:
		return protoreflect.ValueOf(-9e18 - number)
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		return protoreflect.ValueOf(18e18 + uint64(number))
	}
	panic(fmt.Sprintf("%s: scalar has no sample for the type %v", f.FullName(), f.Kind()))
}
