package main

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"
)

// TestMain runs the program itself in the processes that TestHello starts.
func TestMain(m *testing.M) {
	if os.Getenv("HELLO") != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

// Two processes share the limit of 5 requests a minute.
func TestHello(t *testing.T) {
	addresses := freeAddresses(t, 4)
	for i := range 2 {
		start(t, addresses[i], "SHOAL_BIND="+addresses[2+i], "SHOAL_SEEDS="+addresses[2]+","+addresses[3])
	}
	counts := statuses(20, addresses[:2]...)
	// A request before the processes have found each other may pass in addition.
	if ok := counts[http.StatusOK]; ok < 5 || ok > 10 || counts[http.StatusTooManyRequests] != 20-ok {
		t.Errorf("statuses %v, want 5 to 10 times 200 and otherwise 429", counts)
	}
}

// A browser asks for the icon after each page, and still gets five greetings.
func TestFaviconIsFree(t *testing.T) {
	address := freeAddresses(t, 1)[0]
	start(t, address)
	if counts := statuses(10, address, address+"/favicon.ico"); counts[http.StatusOK] != 5 || counts[http.StatusNotFound] != 5 {
		t.Errorf("statuses %v, want 5 times 200 and 5 times 404", counts)
	}
}

// start runs the program until the end of the test.
func start(t *testing.T, address string, env ...string) *exec.Cmd {
	program := exec.CommandContext(t.Context(), os.Args[0], "-listen", address)
	program.Env = slices.Concat(os.Environ(), env, []string{"HELLO=1"})
	program.Stderr = os.Stderr
	if err := program.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { program.Wait() })
	return program
}

// statuses sends n requests to the addresses in turn, and counts the responses by status.
func statuses(n int, addresses ...string) map[int]int {
	counts := map[int]int{}
	for sent := 0; sent < n; {
		response, err := http.Get(fmt.Sprint("http://", addresses[sent%len(addresses)]))
		if err != nil { // not listening yet
			time.Sleep(10 * time.Millisecond)
			continue
		}
		response.Body.Close()
		counts[response.StatusCode]++
		sent++
	}
	return counts
}

// freeAddresses returns addresses with ports that are free for TCP and UDP.
func freeAddresses(t *testing.T, n int) (addresses []string) {
	for len(addresses) < n {
		tcp, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer tcp.Close()
		if udp, err := net.ListenPacket("udp", tcp.Addr().String()); err == nil {
			defer udp.Close()
			addresses = append(addresses, tcp.Addr().String())
		}
	}
	return addresses
}
