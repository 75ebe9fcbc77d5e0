package httpmw_test

import (
	"net/http"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/operator"

	"github.com/shoal-dev/shoal/bucket"
)

// In the mode Shadow every request passes, and the headers show the limit as in the mode Enforce.
func TestShadow(t *testing.T) { synctest.Test(t, testShadow) }

func testShadow(t *testing.T) {
	node, start := newNode(t), time.Now()
	h := newLimit(node, bucket.MustRule("rule", "1/minute; mode shadow"), everybody)(silent())
	for i, x := range []struct {
		at    time.Duration
		limit string
	}{
		{0, `"1 per 1 minute";r=0;t=60`},
		{0, `"1 per 1 minute";r=0;t=60`}, // Enforce would deny the request
		{50 * time.Second, `"1 per 1 minute";r=0;t=10`},
		{60 * time.Second, `"1 per 1 minute";r=0;t=60`},
	} {
		time.Sleep(x.at - time.Since(start))
		w := send(h, "GET", "/")
		want := http.Header{"Ratelimit-Policy": {`"1 per 1 minute";q=1;w=60`}, "Ratelimit": {x.limit}}
		if w.Code != http.StatusOK || !reflect.DeepEqual(w.Header(), want) {
			t.Errorf("request %d: got %d %v, want %v", i, w.Code, w.Header(), want)
		}
	}
	never := newLimit(node, bucket.MustRule("never", "0/minute; mode shadow"), everybody)(silent())
	if w := send(never, "GET", "/"); w.Code != http.StatusOK || w.Header().Get("RateLimit") != `"0 per 1 minute";r=0` || w.Header().Get("Retry-After") != "" {
		t.Errorf("got %d %v", w.Code, w.Header())
	}
}

// A change of the mode has an effect on the next request.
func TestModesChange(t *testing.T) {
	node, rule := newNode(t), bucket.MustRule("rule", "0/minute")
	h := newLimit(node, rule, everybody)(silent())
	for _, x := range []struct {
		mode    bucket.Mode
		status  int
		headers bool
	}{
		{bucket.Enforce, 429, true},
		{bucket.Off, 200, false}, // without headers
		{bucket.Shadow, 200, true},
		{bucket.Enforce, 429, true},
	} {
		if err := operator.Change(node, rule, "mode "+x.mode.String()); err != nil {
			t.Fatal(err)
		}
		w := send(h, "GET", "/")
		if w.Code != x.status || (w.Header().Get("RateLimit") != "") != x.headers || (w.Header().Get("RateLimit-Policy") != "") != x.headers {
			t.Errorf("%v: got %d %v", x.mode, w.Code, w.Header())
		}
	}
}

// The fields follow the overrides.
func TestFieldsFollowOverrides(t *testing.T) {
	node, rule := newNode(t), bucket.MustRule("rule", "5/hour")
	h := newLimit(node, rule, everybody)(silent())
	if err := operator.Change(node, rule, "9/hour"); err != nil {
		t.Fatal(err)
	}
	if got := send(h, "GET", "/").Header(); got.Get("RateLimit-Policy") != `"9 per 1 hour";q=9;w=3600` {
		t.Errorf("under another limit: %v", got)
	}
	if err := operator.Change(node, nil, "mode off"); err != nil {
		t.Fatal(err)
	}
	if got := send(h, "GET", "/").Header(); len(got) > 0 {
		t.Errorf("while all limits are off: %v", got)
	}
}
