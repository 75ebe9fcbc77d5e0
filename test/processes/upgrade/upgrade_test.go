// Package upgrade tests a rolling deployment from one version of the protocol to the next.
package upgrade

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

// TestMain runs a replica in the processes that the test starts.
func TestMain(m *testing.M) {
	if os.Getenv("REPLICA") != "" {
		replica(os.Getenv("REPLICA"), os.Getenv("SEED"))
		return
	}
	flag.Parse()
	os.Exit(m.Run())
}

var rule = bucket.MustRule("api", "50/day")

// replica answers GET /KEY with the number of remaining tokens, and leaves after SIGTERM.
func replica(name, seed string) {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	node, err := cluster.Start(ctx, cluster.Config{Name: name, Bind: "127.0.0.1:0", Seeds: strings.Fields(seed), RequestTimeout: 5 * time.Second})
	if err != nil {
		panic(err)
	}
	defer node.Close(ctx)
	if err := node.WaitReady(ctx); err != nil {
		panic(err)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		panic(err)
	}
	go http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		d, err := node.Take(r.Context(), rule, r.URL.Path, 1)
		fmt.Fprintln(w, d.Allowed, d.Degraded, err, len(node.Members()))
	}))
	fmt.Println(node.GossipAddress(), listener.Addr())
	<-ctx.Done()
}

// process is a running replica.
type process struct {
	*exec.Cmd
	gossip, http string
}

func start(t *testing.T, program, name, seed string) *process {
	p := &process{Cmd: exec.Command(program)}
	p.Env = append(os.Environ(), "REPLICA="+name, "SEED="+seed)
	p.Stderr = os.Stderr
	out, err := p.StdoutPipe()
	if err == nil {
		err = p.Start()
	}
	if err == nil {
		_, err = fmt.Fscan(out, &p.gossip, &p.http)
	}
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	t.Cleanup(func() { p.Process.Kill() })
	return p
}

// stop ends a replica as a deployment does.
func (p *process) stop(t *testing.T) {
	if err := p.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if err := p.Wait(); err != nil {
		t.Fatal(err)
	}
}

// take sends a request, and returns whether it was allowed, decided without the owner, and the members.
func (p *process) take(t *testing.T, key int) (allowed, degraded bool, members int) {
	response, err := http.Get(fmt.Sprintf("http://%s/%d", p.http, key))
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	var fault string
	if _, err := fmt.Sscan(string(body), &allowed, &degraded, &fault, &members); err != nil || fault != "<nil>" {
		t.Fatalf("%s, %v", body, err)
	}
	return allowed, degraded, members
}

// buildNext builds this test with the next version of the protocol. In that version all frames have other
// kinds, so the two versions can't read each other's frames.
func buildNext(t *testing.T) (program string) {
	original, err := filepath.Abs("../../../transport/frame.go")
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(original)
	if err != nil {
		t.Fatal(err)
	}
	next := string(text)
	for _, change := range [][2]string{
		{"Latest = 1", "Latest = 2"},
		{"b[envelopeBytes], b[envelopeBytes+1] = version, kind", "b[envelopeBytes], b[envelopeBytes+1] = version, kind^(version-1)<<7"},
		{"f[1] != kind", "f[1] != kind^(f[0]-1)<<7"},
	} {
		if strings.Count(next, change[0]) != 1 {
			t.Fatalf("frame.go has not once: %s", change[0])
		}
		next = strings.Replace(next, change[0], change[1], 1)
	}
	dir := t.TempDir()
	changed, overlay := filepath.Join(dir, "frame.go"), filepath.Join(dir, "overlay.json")
	list, err := json.Marshal(map[string]map[string]string{"Replace": {original: changed}})
	if err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string]string{changed: next, overlay: string(list)} {
		if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	program = filepath.Join(dir, "next")
	if out, err := exec.Command("go", "test", "-c", "-vet=off", "-ldflags=-s", "-overlay="+overlay, "-o", program, ".").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return program
}

// Three replicas are replaced by the next version, one after the other, while clients use up their limits.
// Each key gets exactly its limit, and the owner makes every decision.
func TestRollingUpgrade(t *testing.T) {
	next := buildNext(t)
	replicas := []*process{start(t, os.Args[0], "a", "")}
	for _, name := range []string{"b", "c"} {
		replicas = append(replicas, start(t, os.Args[0], name, replicas[0].gossip))
	}
	const keys = 20
	admitted, requests := [keys]int{}, 0
	load := func(each int) {
		for range each {
			for key := range keys {
				allowed, degraded, members := replicas[requests%3].take(t, key)
				if requests++; degraded || members != 3 {
					t.Errorf("request %d for key %d: degraded %t, %d members", requests, key, degraded, members)
				}
				if allowed {
					admitted[key]++
				}
			}
		}
	}
	load(12)
	for i, name := range []string{"a", "b", "c"} {
		replicas[i].stop(t)
		replicas[i] = start(t, next, name, replicas[(i+1)%3].gossip)
		load(15)
	}
	for key, n := range admitted {
		if n != 50 {
			t.Errorf("key %d: %d of 57 requests were allowed, want 50", key, n)
		}
	}
}
