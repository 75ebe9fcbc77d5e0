package httpmw_test

import (
	"bytes"
	"fmt"
	"io"
	"mime/multipart"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
)

// A key function may read the body, for example the name in a login form. The handler still gets
// the form.
func TestKeyFromTheBody(t *testing.T) {
	greet := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.PostFormValue("user")) })
	form := func(r *http.Request) (string, error) { return r.FormValue("user"), nil }
	aCopy := func(r *http.Request) (string, error) {
		body, err := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		return string(body), err
	}
	exempt := func(read httpmw.KeyFunc) httpmw.KeyFunc {
		return func(r *http.Request) (string, error) {
			_, _ = read(r)
			return "", httpmw.ErrExempt
		}
	}
	for name, key := range map[string]httpmw.KeyFunc{"the form": form, "a copy": aCopy, "the form, exempt": exempt(form), "a copy, exempt": exempt(aCopy)} {
		r, w := httptest.NewRequest("POST", "/", strings.NewReader("user=alice")), httptest.NewRecorder()
		r.Body = struct {
			io.ReadCloser
			_ []byte // == panics for this type
		}{ReadCloser: r.Body}
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		httpmw.New(newNode(t), key).Rule("login", "1/hour").Wrap(greet).ServeHTTP(w, r)
		if w.Body.String() != "alice" {
			t.Errorf("%s: body = %q, want alice", name, w.Body)
		}
	}
}

// Several goroutines may send one request through limits, because a limit only reads the request.
func TestSharedRequest(t *testing.T) {
	h := httpmw.New(newNode(t), everybody).Rule("part", "2/hour").Wrap(silent())
	r := httptest.NewRequest("POST", "/", strings.NewReader("body"))
	var served atomic.Int64
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			w := httptest.NewRecorder()
			h.ServeHTTP(w, r)
			if w.Code == http.StatusOK {
				served.Add(1)
			}
		})
	}
	all.Wait()
	if served.Load() != 2 {
		t.Errorf("%d requests were served, want 2", served.Load())
	}
}

func TestPanicOfTheHandler(t *testing.T) {
	h := newLimit(newNode(t), newRule(t, bucket.Limit{Count: 2, Per: time.Hour}), everybody)(
		http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	for range 2 {
		if got := recoverFrom(h); got != http.ErrAbortHandler {
			t.Errorf("got %v, want the handler's panic", got)
		}
	}
	if w := send(h, "GET", "/"); w.Code != http.StatusTooManyRequests {
		t.Errorf("requests that panic must count: got %d", w.Code)
	}
}

// An outer layer finds the pattern for its log, and http.Server the form whose files it must
// remove.
func TestOuterLayersSeeWhatTheHandlerHasFound(t *testing.T) {
	form, mux := new(multipart.Form), http.NewServeMux()
	mux.HandleFunc("/items/{id}", func(_ http.ResponseWriter, r *http.Request) { r.MultipartForm = form })
	r := httptest.NewRequest("POST", "/items/1", nil)
	httpmw.New(newNode(t), everybody).Rule("api", "1/hour").Wrap(mux).ServeHTTP(httptest.NewRecorder(), r)
	if r.Pattern != "/items/{id}" || r.MultipartForm != form {
		t.Errorf("got the pattern %q and the form %v, want /items/{id} and %v", r.Pattern, r.MultipartForm, form)
	}
}
