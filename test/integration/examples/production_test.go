//go:build unix

package examples

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// A request that is running at SIGTERM gets its answer.
func TestStopDrainsTheServer(t *testing.T) {
	r := start(t, "production", nil)
	r.awaitReady(t)
	conn, err := net.Dial("tcp", r.listen)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	responses := bufio.NewReader(conn)
	exchange := func(text string, want int) {
		t.Helper()
		fmt.Fprint(conn, text)
		if response, err := http.ReadResponse(responses, nil); err != nil || response.StatusCode != want {
			t.Fatalf("the answer to %q = %v, %v; want status %d", text, response, err, want)
		}
	}
	// The server sends 100 Continue when the handler begins to read the form.
	exchange("POST /hello HTTP/1.1\r\nHost: api\r\nExpect: 100-continue\r\nContent-Length: 8\r\n"+
		"Content-Type: application/x-www-form-urlencoded\r\n\r\n", http.StatusContinue)
	r.Signal(syscall.SIGTERM)
	program.AwaitTrue(t, "the port to close", func() bool {
		_, err := get(r.listen + "/healthz")
		return err != nil
	})
	exchange("name=ann", http.StatusOK)
	if err := r.Wait(); err != nil {
		t.Error(err)
	}
}

func TestOnlyOperatorsSeeTheirPages(t *testing.T) {
	for name, flags := range withoutServers {
		r := start(t, name, nil, flags...)
		r.awaitReady(t)
		for url, wantServed := range map[string]bool{
			r.admin():         true,
			r.ops + "/admin/": false,
			strings.Replace(r.admin(), r.ops, r.listen, 1): false,
			r.listen + "/metrics":                          false,
		} {
			if response, err := get(url); err != nil || (response.StatusCode == http.StatusOK) != wantServed {
				t.Errorf("%s: GET %s = %v, %v; want status 200: %t", name, url, response, err, wantServed)
			}
		}
	}
}

func TestNoPasswordEndsTheProgram(t *testing.T) {
	for name, flags := range withoutServers {
		r := start(t, name, []string{"ADMIN_PASSWORD="}, flags...)
		if err := r.Wait(); !r.Ended() || err == nil || !strings.Contains(r.Stderr.String(), "ADMIN_PASSWORD: ") {
			t.Errorf("%s ended with %v, want an error that names ADMIN_PASSWORD", name, err)
		}
	}
}

func TestTakenPortEndsTheProgram(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	for name, flags := range withoutServers {
		p := program.Start(t, command(t, name, nil, append(flags, "-listen", "127.0.0.1:0", "-ops", taken.Addr().String())...))
		if err := p.Wait(); !p.Ended() || err == nil || !strings.Contains(p.Stderr.String(), taken.Addr().String()) {
			t.Errorf("%s ended with %v, want an error that names the address", name, err)
		}
	}
}

// Three replicas are replaced one by one under load, and then one is killed. No request fails. The
// deploy loses no charge, and the crash only recent ones. docs/guarantees.md quotes the log.
func TestDeployAndCrash(t *testing.T) {
	binds := program.FreeAddresses(t, 6)
	join := func(bind string) *replica {
		return start(t, "production", []string{"SHOAL_BIND=" + bind, "SHOAL_SEEDS=" + strings.Join(binds, ","), "SHOAL_REQUEST_TIMEOUT=2s"})
	}
	b := &balancer{t: t, replicas: []*replica{join(binds[0]), join(binds[1]), join(binds[2])}}
	program.Await(t, b.checkCluster)

	for _, bind := range binds[3:] {
		next := join(bind)
		b.sendUntil(next.checkReady)
		old := b.replicas[0]
		b.replicas = append(b.replicas[1:], next)
		old.Signal(syscall.SIGTERM)
		b.sendUntil(old.checkEnded)
		if err := old.Wait(); err != nil {
			t.Fatal(err)
		}
	}
	b.sendUntil(b.checkCluster)
	b.wantLost("the deploy", 0)
	for _, r := range b.replicas {
		if strings.Contains(r.Stderr.String(), "lost a replica") {
			t.Error("a replica has ended without closing its node")
		}
	}

	const recent = 3 * clients // far more than the standby can lack
	for range recent {
		b.send()
	}
	b.replicas[0].Signal(os.Kill)
	b.replicas = b.replicas[1:]
	b.sendUntil(b.checkCluster)
	b.wantLost("the deploy and the crash", recent)
}

const (
	clients  = 100
	quota    = 1000                 // of each client, as in the program
	interval = 5 * time.Millisecond // between two requests
)

// A balancer sends the requests of all clients in turn, to its replicas in turn.
type balancer struct {
	t        *testing.T
	replicas []*replica
	served   int
}

// send sends the next request, which must pass, and returns its header RateLimit.
func (b *balancer) send() string {
	b.t.Helper()
	time.Sleep(interval)
	url := b.replicas[b.served%len(b.replicas)].listen + "/hello"
	response, err := get(url, "X-Forwarded-For", fmt.Sprint("203.0.113.", b.served%clients))
	if err != nil || response.StatusCode != http.StatusOK {
		b.t.Fatalf("GET %s = %v, %v; want status 200", url, response, err)
	}
	b.served++
	return response.Header.Get("RateLimit")
}

// sendUntil sends requests until check returns nil.
func (b *balancer) sendUntil(check func() error) {
	b.t.Helper()
	for deadline := time.Now().Add(program.WaitTimeout); ; {
		for range 20 {
			b.send()
		}
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			b.t.Fatal(err)
		}
	}
}

// checkCluster returns nil if the balancer's replicas are ready, and are the only members.
func (b *balancer) checkCluster() error {
	for _, r := range b.replicas {
		if err := r.checkReady(); err != nil {
			return err
		}
		metrics, err := get(r.ops + "/metrics")
		if err != nil {
			return err
		}
		want := regexp.MustCompile(fmt.Sprintf(`(?m)^shoal_members\{.*\} %d$`, len(b.replicas)))
		if !want.MatchString(metrics.body) {
			return fmt.Errorf("the metrics at %s lack %s", r.ops, want)
		}
	}
	return nil
}

// wantLost compares the served requests with the counts that one more request of each client shows.
// It waits for charges that are still on their way to a new owner.
func (b *balancer) wantLost(faults string, most int) {
	b.t.Helper()
	lost, previous := 0, -1
	b.sendUntil(func() error {
		used := 0
		for range clients {
			var remaining int
			header := b.send()
			if _, err := fmt.Sscanf(header, `"1000 per 1 hour fixed";r=%d`, &remaining); err != nil {
				b.t.Fatalf("RateLimit: %s: %v", header, err)
			}
			used += quota - remaining
		}
		previous, lost = lost, b.served-used
		if lost != previous || lost < 0 || lost > most {
			return fmt.Errorf("%s lost %d charges, and %d at the previous reading; want 0 to %d", faults, lost, previous, most)
		}
		return nil
	})
	b.t.Logf("%s lost %d of %d charges", faults, lost, b.served)
}
