//go:build root

package kubernetes

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
	"github.com/shoal-dev/shoal/test/integration/internal/traffic"
)

// Three pods with sidecars admit the 100 requests of their rule, and no more. The limit is half used
// before a first rolling restart, and used up before a second. No request fails.
func testSidecar(t *testing.T) {
	importProgram(t, "shoal:latest", "shoal", `["/shoal"]`)
	importCaddy(t)
	a := apply(t, "deployment/shoal", "-f", "deploy/sidecar.yaml")
	answers := map[string]int{}
	ask := func(client *http.Client, url string) {
		response, err := client.Get(url)
		if err != nil {
			answers[err.Error()]++
			return
		}
		defer response.Body.Close()
		body, _ := io.ReadAll(response.Body)
		if response.StatusCode == http.StatusOK {
			answers[string(body)]++ // Caddy answers a host that it doesn't know with an empty 200
			return
		}
		answers[http.StatusText(response.StatusCode)]++
	}
	askEachPod := func(n int, want string) {
		t.Helper()
		a.awaitSidecars()
		clear(answers)
		for _, pod := range a.pods() {
			for range n {
				ask(traffic.Client(), urlOf(pod))
			}
		}
		if got := fmt.Sprint(answers); got != want {
			t.Fatalf("got %s, want %s", got, want)
		}
	}
	askEachPod(20, "map[Hello:60]")
	a.restart()
	askEachPod(20, "map[Hello:40 Too Many Requests:20]")

	restartUnderLoad := func(client *http.Client, want string) {
		t.Helper()
		clear(answers)
		var asking sync.WaitGroup
		ctx, stop := context.WithCancel(t.Context())
		asking.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
				ask(client, a.service)
			}
		})
		a.restart()
		a.awaitSidecars()
		stop()
		asking.Wait()
		t.Log("during the restart:", answers)
		if len(answers) != 1 || answers[want] == 0 {
			t.Errorf("want only %s", want)
		}
	}
	restartUnderLoad(traffic.Client(), "Too Many Requests")
	askEachPod(20, "map[Too Many Requests:60]")

	// A client that keeps its connection stays with a pod until Caddy closes it. The sidecar
	// must still run then.
	a.kubectl("patch", "configmap/shoal", "-p", `{"data": {"rules.yaml": "rules: {api: 1000000/day fixed}"}}`)
	a.restart()
	a.awaitSidecars()
	restartUnderLoad(&http.Client{Timeout: program.WaitTimeout}, "Hello")
}

// awaitSidecars waits until there are exactly three pods, and their sidecars are ready and one
// cluster.
func (a app) awaitSidecars() {
	a.Helper()
	program.AwaitTrue(a, "three ready pods", func() bool {
		pods := a.pods()
		for _, pod := range pods {
			ops := "http://" + pod.Status.PodIP + ":7481"
			if !isReady(pod) || !saysReady(ops) || !traffic.SidecarHasMembers(ops, 3) {
				return false
			}
		}
		return len(pods) == 3
	})
}

// importCaddy makes an image of this machine's Caddy, with the name of the official one.
func importCaddy(t *testing.T) {
	path, err := exec.LookPath("caddy")
	check(t, err)
	files := map[string][]byte{}
	files["usr/bin/caddy"], err = os.ReadFile(path)
	check(t, err)
	// Caddy needs at most the dynamic loader and libc, like the shell. For a program without
	// libraries, ldd wouldn't name the loader.
	libraries := program.Must(t, exec.Command("ldd", "/bin/sh"))
	for _, library := range regexp.MustCompile(`/\S+`).FindAllString(libraries, -1) {
		files[library[1:]], err = os.ReadFile(library)
		check(t, err)
	}
	importImage(t, "caddy:2", files, `"Env": ["PATH=/usr/bin"]`)
}
