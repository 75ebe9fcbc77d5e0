//go:build unix

package examples

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"os"
	"testing"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// The test of the README's commands, in ../demo, runs two replicas of hello.

// A browser asks for the icon after each page, and still gets five greetings. An interrupt then
// closes the node, which saves the counts for the next process.
func TestHelloCountsGreetingsAcrossARestart(t *testing.T) {
	snapshots := "SHOAL_SNAPSHOTS=" + t.TempDir()
	first, address := startHello(t, snapshots)
	for range 5 {
		if page, icon := statusOf(t, address), statusOf(t, address+"/favicon.ico"); page != http.StatusOK || icon != http.StatusNotFound {
			t.Fatalf("the page and the icon got %d and %d, want 200 and 404", page, icon)
		}
	}
	if err := first.Stop(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	if _, address := startHello(t, snapshots); countDenials(t, address) == 0 {
		t.Error("five more requests have passed after the restart, want some 429")
	}
}

// The requests that are running at an interrupt get their answers.
func TestHelloDrainsTheServer(t *testing.T) {
	p, address := startHello(t)

	// The server holds a response back until it has read the request's body.
	conns := make([]net.Conn, 5)
	for i := range conns {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conns[i] = conn
		fmt.Fprint(conn, "POST / HTTP/1.1\r\nHost: hello\r\nContent-Length: 1\r\n\r\n")
	}
	running := countDenials(t, address) // each of them has taken a token

	p.Signal(os.Interrupt)
	program.AwaitTrue(t, "the port to close", func() bool {
		_, err := get(address)
		return err != nil
	})
	answered := 0
	for _, conn := range conns {
		fmt.Fprint(conn, "x")
		if _, err := http.ReadResponse(bufio.NewReader(conn), nil); err == nil {
			answered++
		}
	}
	if running == 0 || answered < running {
		t.Errorf("%d requests were running, and %d got an answer; want some, and all", running, answered)
	}
}

func startHello(t *testing.T, env ...string) (p *program.Process, address string) {
	cmd := command(t, "hello", env)
	address = program.FreeAddress(t)
	cmd.Args = append(cmd.Args, "-listen", address)
	p = program.Start(t, cmd)
	program.AwaitPort(t, address)
	return p, address
}

// countDenials sends five requests, and returns how many get 429.
func countDenials(t *testing.T, address string) (denials int) {
	for range 5 {
		if statusOf(t, address) == http.StatusTooManyRequests {
			denials++
		}
	}
	return denials
}

func statusOf(t *testing.T, url string) int {
	t.Helper()
	response, err := get(url)
	if err != nil {
		t.Fatal(err)
	}
	return response.StatusCode
}
