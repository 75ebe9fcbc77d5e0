package fibermw

import (
	"bytes"
	"fmt"
	"io"
	"net/http"

	"github.com/gofiber/fiber/v3"

	"github.com/shoal-dev/shoal/internal/middleware"
)

// setBody gives r the body that a Fiber handler gets from c.Body, which decompresses the body. For a
// compressed body, setBody removes Content-Encoding and Content-Length, which describe the compressed
// bytes. http.Transport does the same for a response that it decompresses.
func setBody(r *http.Request, b *body, c fiber.Ctx) {
	const noBody = -2 // fasthttp's length without Content-Length and Transfer-Encoding
	r.Body, r.ContentLength = b, int64(c.Request().Header.ContentLength())
	if r.ContentLength == noBody {
		r.ContentLength = 0
	}
	if _, ok := r.Header[fiber.HeaderContentEncoding]; ok {
		r.Body, r.ContentLength = compressedBody{body: b, sent: r.ContentLength}, -1
		delete(r.Header, fiber.HeaderContentEncoding)
		delete(r.Header, fiber.HeaderContentLength)
	}
}

// body reads the body of a request, and leaves it in place for the handler. It loads the body at the
// first Read, because few limits need it.
type body struct {
	ctx    *limitsContext
	loaded *bytes.Reader
}

func (b *body) Read(p []byte) (int, error) {
	if err := b.load(); err != nil {
		return 0, err
	}
	return b.loaded.Read(p)
}

func (b *body) Close() error { return nil }

func (b *body) load() error {
	e := b.ctx.exchange.Load()
	if e == nil {
		return http.ErrBodyReadAfterClose
	}
	if b.loaded != nil {
		return nil
	}
	// If Fiber's Body method can't decompress the body, as when the result exceeds the BodyLimit, it
	// writes an error response, unless a response has been written already. Undo that error response.
	// The handler may never ask for the body, and its own response would then have the error's status.
	response, hadResponse := &e.fasthttp.Response, e.fiber.Res().Written()
	status := response.StatusCode()
	b.loaded = bytes.NewReader(e.fiber.Body())
	if !hadResponse {
		response.SetStatusCode(status)
		response.ResetBody()
	}
	return nil
}

// compressedBody is the body of a request with a Content-Encoding.
type compressedBody struct {
	*body
	sent int64 // the Content-Length, or -1
}

var _ middleware.DecompressedBody = compressedBody{}

// Length implements middleware.DecompressedBody. It returns the size of the decompressed body, or the
// Content-Length if that is larger. A handler that stores or proxies an upload gets the bytes as they
// were sent, so those must count even if they decompress to nothing, or can't be decompressed.
func (b compressedBody) Length() (int64, error) {
	e := b.ctx.exchange.Load()
	if e == nil {
		return 0, http.ErrBodyReadAfterClose
	}
	// Don't decompress a body whose length is unknown or above the BodyLimit. The server accepts a body
	// above that limit only as a stream (fiber.Config.StreamRequestBody). Fiber's Body method would fail
	// on such a stream, and leave the handler nothing to read.
	if b.sent < 0 || b.sent > int64(e.fiber.App().Config().BodyLimit) {
		return b.sent, nil
	}
	if request := &e.fasthttp.Request; request.IsBodyStream() {
		raw, err := io.ReadAll(request.BodyStream())
		if err != nil {
			return 0, fmt.Errorf("fibermw: reading the body: %w", err)
		}
		if int64(len(raw)) < b.sent { // an earlier middleware has read the stream, as for a form
			return b.sent, nil
		}
		request.SetBodyRaw(raw)
		defer request.SetBodyStream(bytes.NewReader(raw), len(raw)) // the handler may expect a stream
	}
	if err := b.load(); err != nil {
		return 0, err
	}
	return max(b.sent, b.loaded.Size()), nil
}
