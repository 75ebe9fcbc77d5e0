package httpmw_test

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"reflect"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/shoal-dev/shoal/bucket"
)

// document is a problem document as a client reads it.
type document struct {
	Type     string   `json:"type"`
	Title    string   `json:"title"`
	Status   int      `json:"status"`
	Detail   string   `json:"detail"`
	Violated []string `json:"violated-policies"`
}

func readDocument(t tester, w *httptest.ResponseRecorder) document {
	t.Helper()
	var d document
	decoder := json.NewDecoder(w.Body)
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&d); err != nil {
		t.Fatalf("Decode(body) = %v, want no error", err)
	}
	if decoder.More() {
		t.Fatalf("the body has more than one document")
	}
	if d.Status != w.Code {
		t.Fatalf("status %d in the body of a %d", d.Status, w.Code)
	}
	return d
}

func TestProblemOfADenial(t *testing.T) {
	h := newLimit(newNode(t), newRule(t, bucket.Limit{Name: `the "slow" <one>`, Count: 0, Per: time.Minute}), everybody)(unserved(t))
	w := send(h, "GET", "/resource/t%20st?secret=1")
	body := w.Body.Bytes()

	var members map[string]any
	if err := json.Unmarshal(body, &members); err != nil {
		t.Fatal(err)
	}
	if want := map[string]any{
		"type":              "https://iana.org/assignments/http-problem-types#quota-exceeded",
		"title":             "Request cannot be satisfied as assigned quota has been exceeded",
		"status":            429.0,
		"detail":            `the "slow" <one>`,
		"violated-policies": []any{`the "slow" <one>`},
	}; !reflect.DeepEqual(members, want) {
		t.Errorf("got  %v\nwant %v", members, want)
	}
	if bytes.Count(body, []byte("\n")) != 1 || !bytes.HasSuffix(body, []byte("}\n")) {
		t.Errorf("%q is not one line", body)
	}
}

// TestProblemMatchesTheHeaders parses the document for random limits.
func TestProblemMatchesTheHeaders(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		rule := drawRule(t)
		denied := bucket.Decision{Limit: rapid.SampledFrom(rule.Limits()).Draw(t, "limit"), RetryAfter: drawWait(t, "retry after")}
		w := send(newLimit(always(t, denied), rule, everybody)(http.NotFoundHandler()), "GET", "/")

		want := http.StatusTooManyRequests
		if denied.RetryAfter == bucket.Never && denied.Limit.Capacity() > 0 {
			want = http.StatusBadRequest // the request costs too much
		}
		_, limit := checkFields(t, w.Header())
		d := readDocument(t, w)
		if w.Code != want || len(d.Violated) != 1 || d.Violated[0] != limit.value {
			t.Fatalf("GET / = %d %+v, want only %v as violated, and status %d", w.Code, d, limit, want)
		}
	})
}
