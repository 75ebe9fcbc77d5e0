package outgoing

import (
	"context"
	"io"
	"net/http"
	"sync"
)

// releaseAtEnd returns a body that calls release when it has been read or closed, or when ctx ends.
func releaseAtEnd(ctx context.Context, body io.ReadCloser, release func()) io.ReadCloser {
	if body == nil || body == http.NoBody {
		release()
		return body
	}
	stop := context.AfterFunc(ctx, release)
	b := &releasingBody{body, sync.OnceFunc(func() {
		stop()
		release()
	})}
	if w, ok := body.(io.Writer); ok { // after 101 Switching Protocols, the body is the connection
		return struct {
			io.ReadCloser
			io.Writer
		}{b, w}
	}
	return b
}

type releasingBody struct {
	io.ReadCloser
	release func()
}

func (b *releasingBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err != nil {
		b.release()
	}
	return n, err
}

func (b *releasingBody) Close() error {
	defer b.release()
	return b.ReadCloser.Close()
}
