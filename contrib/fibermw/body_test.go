package fibermw_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/gofiber/fiber/v3"
	"github.com/valyala/fasthttp"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/contrib/fibermw"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

func TestKeyFunctionLeavesTheBodyToTheHandler(t *testing.T) {
	byForm := httpmw.KeyFunc(func(r *http.Request) (string, error) { return r.PostFormValue("user"), nil })
	for _, config := range []fiber.Config{{}, {StreamRequestBody: true}} {
		s := newService(t, config)
		s.Post("/", fibermw.Middleware(s.limits(byForm).Rule("api", "100/hour")), func(c fiber.Ctx) error {
			return c.SendString(httpmw.FromContext(c).Key + " " + c.FormValue("user"))
		})
		if got := s.do("POST /", "user=alice", "Content-Length: 10", "Content-Type: application/x-www-form-urlencoded"); got.body != "alice alice" {
			t.Errorf("the key and the field are %q, want alice twice", got.body)
		}
	}
}

func TestContentLength(t *testing.T) {
	s, rule := newService(t), bucket.MustRule("bytes", "100/day fixed")
	s.All("/", fibermw.Middleware(s.limits(everybody()).With(rule, httpmw.CostBy(httpmw.ContentLength(1)))), ok)
	got := []int{s.get("/").status, s.do("POST /", "abc", "Content-Length: 3").status, s.do("POST /", "1\r\na\r\n"+emptyBody, chunked).status}
	if !slices.Equal(got, []int{200, 200, 411}) || s.used(rule) != 3 {
		t.Errorf("the statuses are %v, and %d tokens are used; want [200 200 411] and 3", got, s.used(rule))
	}
}

func gzipped(text string) string { return string(fasthttp.AppendGzipBytes(nil, []byte(text))) }

func (s *service) post(body string, headers ...string) response {
	s.Helper()
	return s.do("POST /", body, append(headers, fmt.Sprint("Content-Length: ", len(body)))...)
}

// However a client compresses a batch, its costs are those of the body that the handler reads.
func TestCostSeesTheDecompressedBody(t *testing.T) {
	batch := "[" + strings.Repeat("0,", 49) + "0]"
	countCalls := httpmw.CostBy(func(r *http.Request) (int64, error) {
		var calls []int
		if r.Header.Get("Content-Encoding") != "" || json.NewDecoder(r.Body).Decode(&calls) != nil {
			return 1, nil
		}
		return int64(len(calls)), nil
	})
	for _, tt := range []struct {
		body    string
		headers []string
	}{
		{batch, nil},
		{batch, []string{"Content-Encoding: identity"}},
		{batch, []string{"Content-Encoding: "}},
		{gzipped(batch), []string{"Content-Encoding: gzip"}},
		{gzipped(batch), []string{"content-encoding: X-GZIP"}},
		{gzipped(batch), []string{"Content-Encoding: ", "Content-Encoding: gzip"}},
		{gzipped(gzipped(batch)), []string{"Content-Encoding: gzip, gzip"}},
		{string(fasthttp.AppendDeflateBytes(nil, []byte(batch))), []string{"Content-Encoding: deflate"}},
		{string(fasthttp.AppendBrotliBytes(nil, []byte(batch))), []string{"Content-Encoding: br"}},
		{string(fasthttp.AppendZstdBytes(nil, []byte(batch))), []string{"Content-Encoding: zstd"}},
	} {
		for _, config := range []fiber.Config{{}, {DisableHeaderNormalizing: true}, {StreamRequestBody: true}} {
			t.Run(fmt.Sprint(tt.headers), func(t *testing.T) {
				s, calls, bytes := newService(t, config), bucket.MustRule("calls", "100/day"), bucket.MustRule("bytes", "1000/day fixed")
				limits := s.limits(everybody()).With(calls, countCalls).With(bytes, httpmw.CostBy(httpmw.ContentLength(1)))
				s.Post("/", fibermw.Middleware(limits), func(c fiber.Ctx) error { return c.Send(c.Body()) })
				if got := s.post(tt.body, tt.headers...); got.body != batch {
					t.Errorf("the response is %v, want the batch", got)
				}
				s.expectUsed(calls, 50)
				s.expectUsed(bytes, int64(len(batch)))
			})
		}
	}
}

// A handler that stores or proxies an upload gets all its bytes, whatever Content-Encoding claims. So
// they are charged, and a stream is still there for the handler.
func TestContentLengthOfUploadThatIsNotDecompressed(t *testing.T) {
	const limit = 1000
	text := strings.Repeat("a", limit)
	emptyDeflate := string(fasthttp.AppendDeflateBytes(nil, nil))
	for _, tt := range []struct {
		name, encoding, body string
		want                 int
	}{
		{"unknown encoding", "aws-chunked", text, limit},
		{"not compressed", "gzip", text, limit},
		{"identity", "identity", text, limit},
		{"bytes after the end", "deflate", emptyDeflate + text[len(emptyDeflate):], limit},
		{"compressed", "gzip", gzipped(text), limit},
		{"beyond the BodyLimit", "gzip", text + text, 2 * limit},
	} {
		for _, streams := range []bool{false, true} {
			if len(tt.body) > limit && !streams {
				continue // the server refuses it
			}
			t.Run(fmt.Sprint(tt.name, ", stream ", streams), func(t *testing.T) {
				s, rule := newService(t, fiber.Config{BodyLimit: limit, StreamRequestBody: streams}), bucket.MustRule("bytes", "9000/day fixed")
				s.Post("/", fibermw.Middleware(s.limits(everybody()).With(rule, httpmw.CostBy(httpmw.ContentLength(1)))), func(c fiber.Ctx) error {
					if c.Request().IsBodyStream() != streams {
						return c.SendString("the stream is gone")
					}
					return c.Request().BodyWriteTo(c)
				})
				if got := s.post(tt.body, "Content-Encoding: "+tt.encoding); got.body != tt.body {
					t.Errorf("the response is %.50q, want the upload", got.body)
				}
				s.expectUsed(rule, int64(tt.want))
				if got := s.do("POST /", "1\r\na\r\n"+emptyBody, chunked, "Content-Encoding: "+tt.encoding); got.status != 411 {
					t.Errorf("the status without a Content-Length is %d, want 411", got.status)
				}
			})
		}
	}
}

// If Fiber can't decompress a body, the limit reads what the handler would, and leaves the answer to it.
func TestBodyThatCannotBeDecompressed(t *testing.T) {
	byBody := httpmw.KeyFunc(func(r *http.Request) (string, error) {
		body, err := io.ReadAll(r.Body)
		return string(body), err
	})
	for encoding, body := range map[string]string{"gzip": gzipped(strings.Repeat("a", 1001)), "deflate": "damaged", "unknown": "text"} {
		s := newService(t, fiber.Config{BodyLimit: 1000})
		s.Post("/", fibermw.Middleware(s.limits(byBody).Rule("api", "5/day")), func(c fiber.Ctx) error {
			status, written := c.Response().StatusCode(), len(c.Response().Body())
			return c.SendString(fmt.Sprint(status, written, httpmw.FromContext(c).Key == string(c.Body())))
		})
		if got := s.post(body, "Content-Encoding: "+encoding).body; got != "200 0 true" {
			t.Errorf("%s: the handler finds %q, want the status 200, 0 bytes written, and true for the same body", encoding, got)
		}
	}
}

func TestUnreadBodyIsNotDecompressed(t *testing.T) {
	const size = 32 << 20
	s, bomb := newService(t, fiber.Config{BodyLimit: size}), gzipped(strings.Repeat("a", size))
	s.Post("/", fibermw.Middleware(s.limits(everybody()).Rule("api", "1/day")), ok)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range 2 { // the second request is refused
		conn := s.dial()
		fmt.Fprint(conn, requestText("POST /", bomb, "Content-Encoding: gzip", "Expect: 100-continue", fmt.Sprint("Content-Length: ", len(bomb))))
		_, err := io.ReadAll(conn)
		setup.Must(t, err)
	}
	runtime.ReadMemStats(&after)
	if got := after.TotalAlloc - before.TotalAlloc; got >= size {
		t.Errorf("two requests have allocated %d bytes, want less than the decompressed body", got)
	}
}
