package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// A front proxy gives up a server that sends no response, or resets the connection during an upload.
// Only an application that gives no answer may look like that.
func TestWhatTheFrontProxyGets(t *testing.T) {
	const (
		noResponse = 0
		chunked    = "POST / HTTP/1.1\r\nTransfer-Encoding: chunked"
		largePost  = "POST / HTTP/1.1\r\nContent-Length: 16777216" // more than the sockets buffer
		webSocket  = get + "\r\nConnection: Upgrade\r\nUpgrade: websocket"
		ok         = "HTTP/1.1 200 OK\r\n"
		tooLarge   = "HTTP/1.1 413 Too Large\r\nContent-Length: 0\r\n\r\n"
		invalid    = "the application's response is invalid"
		dead       = "the application doesn't answer"
		brokenOff  = "read error during body copy" // httputil's, which docs/troubleshooting.md quotes
	)
	large := strings.Repeat("x", 16<<20)
	for _, tt := range []struct {
		name, request, body string
		rule                string // default: enough tokens
		answer              string // after which the application closes; by default it reads the request, and echoes it
		isSilent            bool   // the application closes without an answer
		status              int
		start               string // of a response that breaks off
		warning             string
	}{
		{name: "an invalid upgrade", request: get + "\r\nConnection: Upgrade\r\nUpgrade: é", status: 400},
		{name: "an invalid host", request: "GET http://xn--é/ HTTP/1.1", status: 400},
		{name: "an invalid chunk", request: chunked, body: "2\r\nab\r\nzz\r\n", status: 400},
		{name: "an invalid trailer", request: chunked, body: "0\r\nno colon\r\n\r\n", status: 400},
		{name: "an invalid name of a trailer", request: chunked + "\r\nTrailer: é", body: "2\r\nab\r\n0\r\n\r\n", status: 200},
		{name: "CONNECT", request: "CONNECT shop.example:80 HTTP/1.1", status: 405},

		{name: "an upload with an invalid header", request: largePost + "\r\nX-A: \x01", body: large, status: 400},
		{name: "an upload with an invalid upgrade", request: largePost + "\r\nConnection: Upgrade\r\nUpgrade: é", body: large, status: 400},
		{name: "an upload with an unknown Expect", request: largePost + "\r\nExpect: more", body: large, status: 417},
		{name: "an upload over the limit", request: largePost, body: large, rule: "0/day", status: 429},
		{name: "an upload over the limit, with close", request: largePost + "\r\nConnection: close", body: large, rule: "0/day", status: 429},
		{name: "an upload that the application refuses", request: largePost, body: large, answer: tooLarge, status: 413},
		{name: "an upload that the application refuses, with close", request: largePost + "\r\nConnection: close", body: large, answer: tooLarge, status: 413},
		{name: "an upload with an invalid response", request: largePost, body: large, answer: "no\r\n\r\n", status: 502, warning: invalid},

		{name: "a control character in a header", request: get, answer: "HTTP/1.1 302 Found\r\nLocation: /\x01\r\n\r\n", status: 502, warning: invalid},
		{name: "a status below 100", request: get, answer: "HTTP/1.1 099 Odd\r\n\r\n", status: 502, warning: invalid},
		{name: "a status above 999", request: get, answer: "HTTP/1.1 1000 Odd\r\n\r\n", status: 502, warning: invalid},
		{name: "no HTTP", request: get, answer: "hello", status: 502, warning: invalid},
		{name: "half a header", request: get, answer: ok + "Content-", status: 502, warning: invalid},
		{name: "two lengths", request: get, answer: ok + "Content-Length: 1\r\nContent-Length: 2\r\n\r\nab", status: 502, warning: invalid},
		{name: "an unknown encoding", request: get, answer: ok + "Transfer-Encoding: odd\r\n\r\n", status: 502, warning: invalid},
		{name: "an upgrade that nobody asked for", request: get, answer: "HTTP/1.1 101 Switching\r\n\r\n", status: 502, warning: invalid},
		{name: "an upgrade to another protocol", request: webSocket, answer: "HTTP/1.1 101 Switching\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n", status: 502, warning: invalid},

		{name: "a short body", request: get, answer: ok + "Content-Length: 9\r\n\r\nshort", status: 200, start: "short", warning: brokenOff},
		{name: "a missing body", request: get, answer: ok + "Content-Length: 9\r\n\r\n", status: 200, warning: brokenOff},
		{name: "no last chunk", request: get, answer: ok + "Transfer-Encoding: chunked\r\n\r\n5\r\nshort\r\n", status: 200, start: "short", warning: brokenOff},
		{name: "an invalid first chunk", request: get, answer: ok + "Transfer-Encoding: chunked\r\n\r\nzz\r\n", status: 200, warning: brokenOff},

		{name: "no answer", request: get, isSilent: true, status: noResponse, warning: dead},
		{name: "no answer to an upload", request: largePost, body: large, isSilent: true, status: noResponse, warning: dead},
	} {
		t.Run(tt.name, func(t *testing.T) {
			app := rawApp(func(conn net.Conn, _ io.Reader, _ *http.Request) { fmt.Fprint(conn, tt.answer) })
			if tt.answer == "" && !tt.isSilent {
				app = http.HandlerFunc(echo)
			}
			s := startSite(t, app, "rules: {api: "+cmp.Or(tt.rule, "9/day")+"}", "-proxy=api")
			c := s.ask(tt.request, "X-Forwarded-For: 192.0.2.1")
			if _, err := io.WriteString(c, tt.body); err != nil {
				t.Errorf("sending the body: %v", err)
			}
			if tt.status == noResponse {
				if got, _ := io.ReadAll(c); len(got) > 0 {
					t.Errorf("got %q, want a closed connection", got)
				}
			} else {
				body, err := io.ReadAll(c.expect(tt.status).Body)
				breaksOff := tt.status == http.StatusOK && tt.answer != ""
				if breaksOff != (err != nil) || breaksOff && string(body) != tt.start {
					t.Errorf("body = %q, %v; want an error: %t, after %q", body, err, breaksOff, tt.start)
				}
			}
			log := s.log.String()
			if strings.Contains(log, "WARN") != (tt.warning != "") || !strings.Contains(log, tt.warning) {
				t.Errorf("want the warning %q in the log:\n%s", tt.warning, log)
			}
		})
	}
}

func TestHangUpDuringAnUploadIsNoFailure(t *testing.T) {
	s := startSite(t, http.HandlerFunc(echo), unlimited, "-proxy=api/header/Host")
	c := s.ask("POST / HTTP/1.1", "Content-Length: 9")
	c.Conn.(*net.TCPConn).CloseWrite()
	io.Copy(io.Discard, c)
	if strings.Contains(s.log.String(), "WARN") {
		t.Errorf("a client has caused a warning:\n%s", s.log)
	}
}

// The application answers while the transport waits for the upload. No such read may outlast the
// handler, because net/http would then sometimes keep the connection open.
func TestNoReadOfAnUploadOutlastsTheHandler(t *testing.T) {
	app := httptest.NewServer(rawApp(func(conn net.Conn, _ io.Reader, _ *http.Request) {
		fmt.Fprint(conn, "HTTP/1.1 413 Too Large\r\n\r\nless")
	}))
	defer app.Close()
	u := newUpstream(app.Listener.Addr().String(), true, 1, slog.New(slog.DiscardHandler))
	sidecar := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		u.forward(w, r, false)
		if _, err := r.Body.Read(make([]byte, 1)); !errors.Is(err, http.ErrBodyReadAfterClose) { // waits for any other read
			t.Errorf("Read() after forward = %v, want a closed body", err)
		}
	}))
	defer sidecar.Close()
	c := dial(t, sidecar.Listener.Addr().String())
	defer c.Close()
	c.send("POST / HTTP/1.0", "Content-Length: 1")
	c.expectBody(http.StatusRequestEntityTooLarge, "less")
}
