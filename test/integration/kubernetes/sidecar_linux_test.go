//go:build root

package kubernetes

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
	"github.com/shoal-dev/shoal/test/integration/internal/traffic"
)

// Three nginx with their sidecars admit the 100 requests of their rule, and no more. The limit is
// half used before a first rolling restart, and used up during a second.
func testSidecar(t *testing.T) {
	importProgram(t, "shoal:latest", "shoal", `["/shoal"]`)
	importNginx(t)
	a := apply(t, "deployment/shoal", "-f", "deploy/sidecar.yaml")
	statuses := map[string]int{}
	ask := func(url string) {
		response, err := traffic.Client().Get(url)
		if err != nil {
			statuses[err.Error()]++
			return
		}
		response.Body.Close()
		statuses[http.StatusText(response.StatusCode)]++
	}
	askEachPod := func(n int, want string) {
		t.Helper()
		a.awaitProxies()
		clear(statuses)
		for _, pod := range a.pods() {
			for range n {
				ask(urlOf(pod))
			}
		}
		if got := fmt.Sprint(statuses); got != want {
			t.Fatalf("got %s, want %s", got, want)
		}
	}
	askEachPod(20, "map[OK:60]")
	a.restart()
	askEachPod(20, "map[OK:40 Too Many Requests:20]")

	clear(statuses)
	var asking sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	asking.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
			ask(a.service)
		}
	})
	a.restart()
	a.awaitProxies()
	stop()
	asking.Wait()
	t.Log("during the restart:", statuses)
	if len(statuses) != 1 || statuses["Too Many Requests"] == 0 {
		t.Error("want only denials")
	}
	askEachPod(20, "map[Too Many Requests:60]")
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

// importNginx makes an image of conda-forge's nginx and its libraries, with the name of the
// official one.
func importNginx(t *testing.T) {
	script, err := exec.LookPath("nginx") // it only starts the program in sbin
	check(t, err)
	path := filepath.Join(script, "../../sbin/nginx")
	files := map[string][]byte{}
	files["usr/bin/nginx"], err = os.ReadFile(path)
	check(t, err)
	for _, library := range regexp.MustCompile(`/\S+`).FindAllString(program.Must(t, exec.Command("ldd", path)), -1) {
		name := "usr/lib/" + filepath.Base(library)
		if strings.HasPrefix(filepath.Base(library), "ld-") { // the program names its loader by the whole path
			name = library[1:]
		}
		files[name], err = os.ReadFile(library)
		check(t, err)
	}
	importImage(t, "nginx:stable", files, `"StopSignal": "SIGQUIT", "Env": ["PATH=/usr/bin", "LD_LIBRARY_PATH=/usr/lib"]`)
}
