package httpmw_test

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
)

// A denial is an error in the protocol that the client has chosen.
func TestDenialsOfCalls(t *testing.T) {
	const failure = `{"code":"resource_exhausted","message":`
	h := httpmw.New(newNode(t), everybody).Rule("api", "1/hour fixed").Wrap(silent())
	send(h, "GET", "/")
	for _, c := range []struct {
		method, target string
		headers        []string
		status         int
		contentType    string
		body           string // a part of it; empty for a status in the header
	}{
		{"POST", "/", []string{"Content-Type", "application/grpc+proto"}, 200, "application/grpc+proto", ""},
		{"POST", "/", []string{"Content-Type", "application/grpc-web"}, 200, "application/grpc-web", ""},
		{"POST", "/", []string{"Content-Type", "application/grpc-web-text"}, 200, "application/grpc-web-text", ""},
		{"POST", "/", []string{"Content-Type", "application/connect+json"}, 200, "application/connect+json", `{"error":` + failure},
		{"POST", "/", []string{"Content-Type", "application/proto", "Connect-Protocol-Version", "1"}, 429, "application/json", failure},
		{"GET", "/?connect=v1&encoding=proto", nil, 429, "application/json", failure},
	} {
		w := send(h, c.method, c.target, c.headers...)
		if w.Code != c.status || w.Header().Get("Content-Type") != c.contentType || !strings.Contains(w.Body.String(), c.body) {
			t.Errorf("send(%+v) = %d %v %q, want the case's status, content type and body", c, w.Code, w.Header(), w.Body)
		}
		if c.body != "" {
			continue
		}
		if w.Header().Get("Grpc-Status") != "8" || w.Header().Get("Grpc-Retry-Pushback-Ms") != "-1" || w.Body.Len() > 0 {
			t.Errorf("send(%+v) = %v %q, want Grpc-Status 8, the pushback -1 and no body", c, w.Header(), w.Body)
		}
	}
}

// A handler has three ways to send the status of gRPC.
func TestStatusInTheTrailers(t *testing.T) {
	const trailer = http.TrailerPrefix + "Grpc-Status"
	for name, c := range map[string]struct {
		before, after http.Header // the body
		charged       bool
	}{
		"in the header":   {before: http.Header{"Grpc-Status": {"0"}}},
		"announced":       {before: http.Header{"Trailer": {"Grpc-Status"}}, after: http.Header{"Grpc-Status": {"0"}}},
		"not announced":   {after: http.Header{trailer: {"0"}}},
		"another error":   {after: http.Header{trailer: {"5"}}},
		"a failed login":  {after: http.Header{trailer: {"16"}}, charged: true},
		"an unknown code": {after: http.Header{trailer: {"17"}}, charged: true},
	} {
		node, rule := newNode(t), bucket.MustRule("login", "5/hour fixed")
		h := httpmw.New(node, everybody, logTo(io.Discard)).With(rule, httpmw.OnlyStatus(401)).Wrap(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			maps.Copy(w.Header(), c.before)
			rpc("application/grpc", "a message").ServeHTTP(w, r)
			maps.Copy(w.Header(), c.after)
		}))
		send(h, "POST", "/")
		if charged := remaining(t, node, rule, "everybody") == 4; charged != c.charged {
			t.Errorf("%s: charged = %t, want %t", name, charged, c.charged)
		}
	}
}

// A proxy that asks for permission passes on the client's headers, and takes 200 for a yes.
func TestOnlyCallsAreRefusedWith200(t *testing.T) {
	h := httpmw.New(newNode(t), everybody).Rule("none", "0/second").Wrap(unserved(t))
	if w := send(h, "GET", "/", "Content-Type", "application/grpc"); w.Code != 429 {
		t.Errorf("GET as gRPC = %d, want 429", w.Code)
	}
	if w := send(h, "POST", "/", "Content-Type", "application/grpc"); w.Code != 200 || w.Header().Get("Grpc-Status") != "8" {
		t.Errorf("POST as gRPC = %d %v, want 200 with Grpc-Status 8", w.Code, w.Header())
	}
}

// rpc returns a handler that answers 200 with a body.
func rpc(contentType, body string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", contentType)
		fmt.Fprint(w, body)
	})
}
