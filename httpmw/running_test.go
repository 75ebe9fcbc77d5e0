package httpmw_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
)

// acquirerFunc is a Limiter that only acquires.
func acquirerFunc(acquire func() (func(), bucket.Decision, error)) httpmw.Limiter {
	return acquirer{acquire: acquire}
}

type acquirer struct {
	httpmw.Limiter
	acquire func() (func(), bucket.Decision, error)
}

func (l acquirer) Acquire(context.Context, *bucket.Rule, string) (func(), bucket.Decision, error) {
	return l.acquire()
}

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
				t.Errorf("got %d %s", w.Code, w.Body)
			}
		}
		time.Sleep(time.Second)
		synctest.Wait()
		for i, limit := range []string{`"2 concurrent";r=1`, `"2 concurrent";r=0`} {
			w := responses[i].Load()
			if w.Code != http.StatusNoContent {
				t.Errorf("request %d got %d", i, w.Code)
			}
			checkHeader(t, w.Header(), "Ratelimit-Policy", policy)
			checkHeader(t, w.Header(), "Ratelimit", []string{limit})
		}
		if n := freeSlots(t, node, rule, "everybody"); n != 2 {
			t.Errorf("%d slots are free at the end", n)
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
		t.Errorf("%d slots are free while the request runs", n)
	}
	hangUp()
	if err := <-response; !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	server.Close() // waits for the handlers
	if n := freeSlots(t, node, rule, "everybody"); n != 1 {
		t.Errorf("%d slots are free at the end", n)
	}
}

// A client hangs up, but the handler ignores the context and keeps the slot.
func TestHangUpIgnoredByTheHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node, rule := newNode(t), bucket.MustRule("one", "1 concurrent")
		h := newLimit(node, rule, everybody)(
			http.HandlerFunc(func(http.ResponseWriter, *http.Request) { time.Sleep(time.Minute) }))
		ctx, hangUp := context.WithCancel(t.Context())
		go h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "GET", "/", nil))
		synctest.Wait()
		hangUp()
		synctest.Wait()
		if w := send(h, "GET", "/"); w.Code != http.StatusTooManyRequests {
			t.Errorf("while the handler runs: %d", w.Code)
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		if n := freeSlots(t, node, rule, "everybody"); n != 1 {
			t.Errorf("%d slots are free at the end", n)
		}
	})
}

func TestReleaseIsCalledOnce(t *testing.T) {
	releases := 0
	release := func() { releases++ }
	for name, tt := range map[string]struct {
		d        bucket.Decision
		err      error
		policy   string
		status   int
		releases int
	}{
		"allowed":           {d: bucket.Decision{Allowed: true}, status: 200, releases: 1},
		"degraded":          {d: bucket.Decision{Degraded: true, Reason: bucket.ByPolicy}, status: 429, releases: 1},
		"policy deny":       {d: bucket.Decision{Degraded: true, Reason: bucket.ByPolicy}, policy: "; policy deny", status: 503, releases: 1},
		"mode shadow":       {d: bucket.Decision{Allowed: true, WouldDeny: true}, status: 200, releases: 1},
		"no decision":       {err: errors.New("closed"), status: 503, releases: 1},
		"delay is too long": {d: bucket.Decision{Allowed: true, Delay: time.Hour}, status: 503, releases: 1},
	} {
		rule := bucket.MustRule("two", "2 concurrent"+tt.policy)
		tt.d.Limit, releases = rule.Limits()[0], 0
		l := acquirerFunc(func() (func(), bucket.Decision, error) { return release, tt.d, tt.err })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		w := httptest.NewRecorder()
		newLimit(l, rule, everybody)(silent()).ServeHTTP(w, httptest.NewRequestWithContext(ctx, "GET", "/", nil))
		cancel()
		if w.Code != tt.status || releases != tt.releases || w.Header().Get("Retry-After") != "" {
			t.Errorf("%s: %d %v, released %d times", name, w.Code, w.Header(), releases)
		}
	}
}

func TestNoKeyTakesNoSlot(t *testing.T) {
	l := acquirerFunc(func() (func(), bucket.Decision, error) {
		t.Error("the limiter was called")
		return func() {}, bucket.Decision{}, nil
	})
	h := newLimit(l, bucket.MustRule("two", "2 concurrent"), httpmw.Header("X-User"))(unserved(t))
	if w := send(h, "GET", "/"); w.Code != http.StatusBadRequest {
		t.Errorf("got %d", w.Code)
	}
}
