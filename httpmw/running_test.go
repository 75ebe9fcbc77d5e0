package httpmw_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
)

func TestRunningRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node, rule := newNode(t), bucket.MustRule("two", "2 concurrent")
		h := newLimit(node, rule, everybody)(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			time.Sleep(time.Second)
			w.WriteHeader(http.StatusNoContent)
		}))
		var responses [10]atomic.Pointer[httptest.ResponseRecorder]
		for i := range responses {
			go func() { responses[i].Store(send(h, "GET", "/a")) }()
			synctest.Wait()
		}
		if responses[0].Load() != nil || responses[1].Load() != nil {
			t.Fatal("the first two requests must still run")
		}
		policy := []string{`"2 concurrent";q=2;qu="concurrent-requests"`}
		for i := range responses[2:] { // denied without any wait
			w := responses[2+i].Load()
			checkHeader(t, w.Header(), "Ratelimit-Policy", policy)
			checkHeader(t, w.Header(), "Ratelimit", []string{`"2 concurrent";r=0`})
			checkHeader(t, w.Header(), "Retry-After", nil)
			want := `{"type":"https://iana.org/assignments/http-problem-types#quota-exceeded",` +
				`"title":"Request cannot be satisfied as assigned quota has been exceeded","status":429,` +
				`"detail":"2 concurrent","violated-policies":["2 concurrent"]}` + "\n"
			if w.Code != http.StatusTooManyRequests || w.Body.String() != want {
				t.Errorf("response = %d %s, want 429 %s", w.Code, w.Body, want)
			}
		}
		time.Sleep(time.Second)
		synctest.Wait()
		for i, limit := range []string{`"2 concurrent";r=1`, `"2 concurrent";r=0`} {
			w := responses[i].Load()
			if w.Code != http.StatusNoContent {
				t.Errorf("request %d got %d, want 204", i, w.Code)
			}
			checkHeader(t, w.Header(), "Ratelimit-Policy", policy)
			checkHeader(t, w.Header(), "Ratelimit", []string{limit})
		}
		if n := freeSlots(t, node, rule, "everybody"); n != 2 {
			t.Errorf("%d slots are free at the end, want 2", n)
		}
	})
}

func checkHeader(t *testing.T, h http.Header, name string, want []string) {
	t.Helper()
	if got := h[name]; !slices.Equal(got, want) {
		t.Errorf("%s: got %q, want %q", name, got, want)
	}
}

// A client hangs up, and the handler returns because the context has ended.
func TestHangUp(t *testing.T) {
	node, rule := newNode(t), bucket.MustRule("one", "1 concurrent")
	arrived := make(chan bool)
	server := httptest.NewServer(newLimit(node, rule, everybody)(
		http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			arrived <- true
			<-r.Context().Done()
		})))
	defer server.Close()
	ctx, hangUp := context.WithCancel(t.Context())
	response := make(chan error)
	go func() {
		r, err := http.NewRequestWithContext(ctx, "GET", server.URL, nil)
		if err == nil {
			_, err = server.Client().Do(r)
		}
		response <- err
	}()
	<-arrived
	if n := freeSlots(t, node, rule, "everybody"); n != 0 {
		t.Errorf("%d slots are free while the request runs, want 0", n)
	}
	hangUp()
	if err := <-response; !errors.Is(err, context.Canceled) {
		t.Errorf("request error = %v, want context.Canceled", err)
	}
	server.Close() // waits for the handlers
	if n := freeSlots(t, node, rule, "everybody"); n != 1 {
		t.Errorf("%d slots are free at the end, want 1", n)
	}
}

// fastHTTPContext is like the context of a request in fasthttp.
type fastHTTPContext struct{ context.Context }

func (fastHTTPContext) SetUserValue(_, _ any) {}

// Fiber's middleware adaptor calls the true handler after the middleware has returned.
func TestSlotBehindFibersMiddlewareAdaptor(t *testing.T) {
	var log strings.Builder
	node, slots := newNode(t), bucket.MustRule("slots", "1 concurrent")
	h := httpmw.New(node, everybody, logTo(&log)).With(slots).Wrap(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(fastHTTPContext{t.Context()}, "GET", "/", nil))
	if free := freeSlots(t, node, slots, "everybody"); free != 1 || !strings.Contains(log.String(), "docs/frameworks.md#fiber") {
		t.Errorf("%d slots are free; log: %s; want 1 and the warning about Fiber", free, &log)
	}
}

func TestPanicOfCostAfterFreesTheSlot(t *testing.T) {
	node, slots := newNode(t), bucket.MustRule("slots", "1 concurrent")
	limits := httpmw.New(node, everybody, logTo(t.Output())).With(slots).Rule("rule", "9/hour", httpmw.CostAfter(func(int, http.Header) int64 { panic("no cost") }))
	p := recoverFrom(limits.Wrap(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})))
	if free := freeSlots(t, node, slots, "everybody"); p == nil || free != 1 {
		t.Errorf("%d slots are free after the panic %v, want 1 after a panic", free, p)
	}
}
