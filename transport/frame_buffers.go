package transport

import (
	"google.golang.org/grpc/mem"
)

// message is the type of all messages for gRPC: the bytes of one frame.
type message struct {
	out *[]byte    // to send; gRPC puts the buffer into the pool after the write
	in  mem.Buffer // received; the reader frees the buffer after the last read
}

// frameCodec passes the bytes of frames through. The bytes are a protobuf message already, so
// the content type is proto.
type frameCodec struct{}

func (frameCodec) Name() string { return "proto" }

func (frameCodec) Marshal(v any) (mem.BufferSlice, error) {
	return mem.BufferSlice{mem.NewBuffer(v.(*message).out, mem.DefaultBufferPool())}, nil
}

func (frameCodec) Unmarshal(data mem.BufferSlice, v any) error {
	v.(*message).in = data.MaterializeToBuffer(mem.DefaultBufferPool())
	return nil
}

// minBuffer is the least capacity of a frame's buffer. gRPC doesn't return small buffers to the
// pool.
const minBuffer = 4 << 10

// newBuffer returns a buffer of the given length from gRPC's pool.
func newBuffer(length int) *[]byte {
	b := mem.DefaultBufferPool().Get(max(length, minBuffer))
	*b = (*b)[:length]
	return b
}

func freeBuffer(b *[]byte) { mem.DefaultBufferPool().Put(b) }

// growBuffer returns a buffer with the contents of b and room for n more bytes. Unless b had the
// room, it is freed.
func growBuffer(b *[]byte, n int) *[]byte {
	if cap(*b)-len(*b) >= n {
		return b
	}
	longer := newBuffer(len(*b) + n)
	*longer = (*longer)[:copy(*longer, *b)]
	freeBuffer(b)
	return longer
}
