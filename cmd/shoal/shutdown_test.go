package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
)

// Shutdown closes all ports, but a running request still gets its decision from the node.
func TestShutdownDrains(t *testing.T) {
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	log, ended := new(output), make(chan error, 1)
	args := []string{"-rules", rulesOfTheDocs(t), "-no-token", "-listen", "127.0.0.1:0", "-ops", "127.0.0.1:0", "-envoy", "127.0.0.1:0"}
	go func() { ended <- run(ctx, args, io.Discard, log) }()
	addresses := []string{log.address(t, "listen"), log.address(t, "ops"), log.address(t, "envoy")}

	conn, err := net.Dial("tcp", addresses[0])
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	responses := bufio.NewReader(conn)
	expect := func(status int, text string) {
		t.Helper()
		w, err := http.ReadResponse(responses, nil)
		if err != nil {
			t.Fatalf("reading a response: %v; want status %d", err, status)
		}
		if body, _ := io.ReadAll(w.Body); w.StatusCode != status || !strings.Contains(string(body), text) {
			t.Fatalf("response = %d %s, want %d with %q", w.StatusCode, body, status, text)
		}
	}
	const body = `{"rule": "api", "key": "alice"}`
	fmt.Fprintf(conn, "POST /take HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: %d\r\nExpect: 100-continue\r\n\r\n", len(body))
	expect(http.StatusContinue, "") // the handler is running, and waits for the body

	stop()
	for _, address := range addresses {
		await(t, address+" to close", func() bool {
			conn, err := net.Dial("tcp", address)
			return err != nil || conn.Close() != nil
		})
	}
	fmt.Fprint(conn, body)
	expect(http.StatusOK, `"remaining":4`)
	if err := <-ended; err != nil {
		t.Errorf("run() = %v, want nil", err)
	}
}
