// Package demo tests the demo as a new user meets it: the real program, over HTTP, with real
// signals.
package demo

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// response is an answer with its body. Without an answer the status is 0, and the body is the
// error.
type response struct {
	status int
	header http.Header
	body   string
}

// send sends a request. header has names and values in turn.
func send(ctx context.Context, client *http.Client, method, url, body string, header ...string) response {
	ctx, cancel := context.WithTimeout(ctx, program.WaitTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return response{body: err.Error()}
	}
	for i := 0; i < len(header); i += 2 {
		request.Header.Set(header[i], header[i+1])
	}
	request.Host = request.Header.Get("Host")
	answer, err := client.Do(request)
	if err != nil {
		return response{body: err.Error()}
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		return response{body: err.Error()}
	}
	return response{answer.StatusCode, answer.Header, string(text)}
}

func get(url string, header ...string) response {
	return send(context.Background(), http.DefaultClient, "GET", url, "", header...)
}

func post(url, body string, header ...string) response {
	return send(context.Background(), http.DefaultClient, "POST", url, body, header...)
}

// is returns an error unless the response has the status.
func (r response) is(status int) error {
	if r.status != status {
		return fmt.Errorf("status %d, want %d: %s", r.status, status, r.body)
	}
	return nil
}

// want checks the status, and that the body has some texts.
func (r response) want(t *testing.T, status int, texts ...string) response {
	t.Helper()
	if err := r.is(status); err != nil {
		t.Error(err)
	}
	for _, text := range texts {
		if !strings.Contains(r.body, text) {
			t.Errorf("the body lacks %q:\n%s", text, r.body)
		}
	}
	return r
}

// decode reads the body as JSON.
func (r response) decode(t *testing.T, v any) {
	t.Helper()
	if err := json.Unmarshal([]byte(r.body), v); err != nil {
		t.Fatalf("Unmarshal(%q): %v", r.body, err)
	}
}

func (r response) wantHeader(t *testing.T, name, value string) {
	t.Helper()
	if got := r.header.Get(name); got != value {
		t.Errorf("%s is %q, want %q", name, got, value)
	}
}

// wantStatuses lets some clients each send some requests, and counts the statuses.
func wantStatuses(t *testing.T, url string, clients, each int, want map[int]int) {
	t.Helper()
	var wg sync.WaitGroup
	var mu sync.Mutex
	got := map[int]int{}
	for range clients {
		wg.Go(func() {
			for range each {
				status := get(url).status
				mu.Lock()
				got[status]++
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	if !maps.Equal(got, want) {
		t.Errorf("%s: statuses %v, want %v", url, got, want)
	}
}

// awaitMembers waits until the replicas at the URLs each know n members.
func awaitMembers(t *testing.T, n int, urls ...string) {
	t.Helper()
	for _, url := range urls {
		program.Await(t, func() error {
			if body := get(url + "/cluster").body; strings.Count(body, `"name"`) != n {
				return fmt.Errorf("%s doesn't know %d members: %s", url, n, body)
			}
			return nil
		})
	}
}

// holdSlots keeps both slots of a user at /slow in use, by requests to one replica, until ctx ends.
func holdSlots(ctx context.Context, t *testing.T, url, user string) {
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	for range 2 {
		wg.Go(func() {
			for ctx.Err() == nil && send(ctx, http.DefaultClient, "GET", url+"/slow?ms=10000&user="+user, "").status != 0 {
			}
		})
	}
}

// interrupt ends a program as Ctrl-C does. The exit code must be 0.
func interrupt(t *testing.T, p *program.Process) {
	t.Helper()
	if err := p.Stop(os.Interrupt); err != nil {
		t.Errorf("Stop(SIGINT) = %v, want a clean exit\n%s", err, &p.Stderr)
	}
}

// startDemo starts the demo on free ports, and returns the URL of its load balancer.
func startDemo(t *testing.T, path string, env ...string) (p *program.Process, url string) {
	t.Helper()
	cmd := exec.Command(path, "-listen", "127.0.0.1:0")
	cmd.Env = append(cmd.Environ(), env...)
	p = program.Start(t, cmd)
	return p, p.Printed(`load balancer +(http://\S+)\s`)
}
