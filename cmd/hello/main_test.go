package main

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"testing"
	"time"
)

// TestMain runs the program itself in the processes that TestHello starts.
func TestMain(m *testing.M) {
	if os.Getenv("HELLO") != "" {
		main()
	}
	os.Exit(m.Run())
}

// Two processes share the limit of 5 requests a minute.
func TestHello(t *testing.T) {
	addresses := freeAddresses(t, 4)
	for i := range 2 {
		program := exec.Command(os.Args[0], "-listen", addresses[i])
		program.Env = append(os.Environ(), "HELLO=1", "SHOAL_BIND="+addresses[2+i], "SHOAL_SEEDS="+addresses[2])
		program.Stderr = os.Stderr
		if err := program.Start(); err != nil {
			t.Fatal(err)
		}
		defer program.Wait()
		defer program.Process.Kill()
	}
	counts := map[int]int{}
	for n := 0; n < 20; {
		response, err := http.Get(fmt.Sprint("http://", addresses[n%2]))
		if err != nil { // not listening yet
			time.Sleep(10 * time.Millisecond)
			continue
		}
		response.Body.Close()
		counts[response.StatusCode]++
		n++
	}
	// A request before the processes have found each other may pass in addition.
	if ok := counts[http.StatusOK]; ok < 5 || ok > 10 || counts[http.StatusTooManyRequests] != 20-ok {
		t.Errorf("statuses %v, want 5 to 10 times 200 and otherwise 429", counts)
	}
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
