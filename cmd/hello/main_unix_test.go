//go:build unix

package main

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"os"
	"testing"
	"time"
)

// An interrupt closes the node, which saves the counts for the next process.
func TestInterruptClosesTheNode(t *testing.T) {
	addresses, snapshots := freeAddresses(t, 2), "SHOAL_SNAPSHOTS="+t.TempDir()
	first := start(t, addresses[0], snapshots)
	statuses(5, addresses[0])
	if err := first.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	if err := first.Wait(); err != nil {
		t.Fatal(err)
	}
	start(t, addresses[1], snapshots)
	if counts := statuses(5, addresses[1]); counts[http.StatusTooManyRequests] == 0 {
		t.Errorf("statuses %v after the restart, want some 429", counts)
	}
}

// The requests that are running at an interrupt get their answers.
func TestInterruptDrainsTheServer(t *testing.T) {
	address := freeAddresses(t, 1)[0]
	program := start(t, address)
	statuses(1, address+"/favicon.ico") // waits for the port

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
	running := statuses(5, address)[http.StatusTooManyRequests] // each of them has taken a token

	if err := program.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	for {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			break
		}
		conn.Close()
		time.Sleep(10 * time.Millisecond)
	}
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
