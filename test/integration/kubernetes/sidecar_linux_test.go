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

// Three sidecars in front of their applications admit the 100 requests of their rule, and no more. The limit is
// half used before a first rolling restart, and used up during a second.
func testSidecar(t *testing.T) {
	importProgram(t, "shoal:latest", "shoal", `["/shoal"]`)
	importBusybox(t)
	a := apply(t, "deployment/shoal", "-f", "deploy/sidecar.yaml")
	statuses := map[string]int{}
	ask := func(client *http.Client, url string) {
		response, err := client.Get(url)
		if err != nil {
			statuses[err.Error()]++
			return
		}
		io.Copy(io.Discard, response.Body) // or the client would close its connection
		response.Body.Close()
		statuses[http.StatusText(response.StatusCode)]++
	}
	askEachPod := func(n int, want string) {
		t.Helper()
		a.awaitProxies()
		clear(statuses)
		for _, pod := range a.pods() {
			for range n {
				ask(traffic.Client(), urlOf(pod))
			}
		}
		if got := fmt.Sprint(statuses); got != want {
			t.Fatalf("got %s, want %s", got, want)
		}
	}
	askEachPod(20, "map[OK:60]")
	a.restart()
	askEachPod(20, "map[OK:40 Too Many Requests:20]")

	restartUnderLoad := func(client *http.Client, want string) {
		t.Helper()
		clear(statuses)
		var asking sync.WaitGroup
		ctx, stop := context.WithCancel(t.Context())
		asking.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
				ask(client, a.service)
			}
		})
		a.restart()
		a.awaitProxies()
		stop()
		asking.Wait()
		t.Log("during the restart:", statuses)
		if len(statuses) != 1 || statuses[want] == 0 {
			t.Errorf("want only %s", want)
		}
	}
	restartUnderLoad(traffic.Client(), "Too Many Requests")
	askEachPod(20, "map[Too Many Requests:60]")

	// A client that keeps its connection stays with a pod until the sidecar closes it. The
	// application must still run then.
	a.kubectl("patch", "configmap/shoal", "-p", `{"data": {"rules.yaml": "rules: {api: 1000000/day fixed}"}}`)
	a.restart()
	a.awaitProxies()
	restartUnderLoad(&http.Client{Timeout: program.WaitTimeout}, "OK")
}

// awaitProxies waits until there are exactly three pods, and their sidecars are ready and one
// cluster.
func (a app) awaitProxies() {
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

// importBusybox makes an image of this machine's busybox and its libraries, with the name of the
// official one.
func importBusybox(t *testing.T) {
	path, err := exec.LookPath("busybox")
	check(t, err)
	files := map[string][]byte{}
	for _, applet := range []string{"sh", "httpd"} {
		files["usr/bin/"+applet], err = os.ReadFile(path)
		check(t, err)
	}
	libraries, _ := exec.Command("ldd", path).Output() // fails for a static program, which needs none
	for _, library := range regexp.MustCompile(`/\S+`).FindAllString(string(libraries), -1) {
		files[library[1:]], err = os.ReadFile(library)
		check(t, err)
	}
	importImage(t, "busybox:stable", files, `"Env": ["PATH=/usr/bin"]`)
}
