//go:build root

// Package docker runs the Dockerfiles and compose.yaml of deploy with a real Docker. It needs root,
// dockerd, Docker Compose and haproxy. Each test starts its own dockerd in a sandbox, and pulls no
// image.
package docker

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/shoal-dev/shoal/internal/testutil/promise"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
	"github.com/shoal-dev/shoal/test/integration/internal/sandbox"
	"github.com/shoal-dev/shoal/test/integration/internal/traffic"
)

func TestMain(m *testing.M) { sandbox.Main(m, sandbox.Privileged, "Dockerfile", "Dockerfile.sidecar") }

const balancer = "http://127.0.0.1:8080"

func TestCompose(t *testing.T) {
	startDaemon(t)
	buildImage(t, "Dockerfile", "shoal-demo")
	importHAProxy(t)
	check(t, os.WriteFile("deploy/secret", []byte(rand.Text()+rand.Text()), 0o644))
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(compose(t, "logs", "--no-color", "--tail", "20"))
		}
		compose(t, "down", "--volumes")
		if left := docker(t, "ps", "--all", "--quiet"); left != "" {
			t.Errorf("containers are left: %s", left)
		}
	})
	scale(t, 3)
	if got := docker(t, "inspect", "--format", "{{.Config.User}} {{.HostConfig.ReadonlyRootfs}}", someReplica(t)); got != "65532:65532 true" {
		t.Errorf("the user, and whether the file system is read-only: %s", got)
	}

	t.Run("a client can't choose its address", func(t *testing.T) {
		check(t, expect(balancer+"/resource/test", http.StatusOK, "X-Forwarded-For", "192.0.2.1"))
		check(t, expect(balancer+"/resource/test", http.StatusTooManyRequests, "X-Forwarded-For", "192.0.2.2"))
	})
	t.Run("scale up and down", func(t *testing.T) {
		tr := traffic.Exhaust(t, balancer)
		for _, n := range []int{5, 2, 4} {
			tr.During(promise.MembersChange, func() { scale(t, n) })
		}
		tr.Judge()
	})
	t.Run("kill a container", func(t *testing.T) {
		tr := traffic.Exhaust(t, balancer)
		tr.During(promise.Crash, func() {
			docker(t, "kill", someReplica(t))
			awaitServing(t, 3)
		})
		tr.During(promise.MembersChange, func() { scale(t, 4) })
		tr.Judge()
	})
}

// The image of the sidecar needs only a token and rules.
func TestSidecar(t *testing.T) {
	startDaemon(t)
	buildImage(t, "Dockerfile.sidecar", "shoal")
	dir, token := t.TempDir(), rand.Text()+rand.Text()
	check(t, os.Chmod(dir, 0o755))
	check(t, os.WriteFile(dir+"/rules.yaml", []byte("rules: {api: 1/day}"), 0o644))
	id := docker(t, "run", "--detach", "--read-only", "--cap-drop=ALL", "--volume", dir+":/etc/shoal:ro", "--env", "SHOAL_API_TOKEN="+token,
		"--publish", "127.0.0.1:7480-7481:7480-7481", "shoal")
	t.Cleanup(func() { docker(t, "rm", "--force", id) })

	program.Await(t, func() error { return expect("http://127.0.0.1:7481/readyz", http.StatusOK) })
	const auth = "http://127.0.0.1:7480/auth/api"
	header := []string{"Shoal-Token", token, "X-Forwarded-For", "192.0.2.1"}
	check(t, expect(auth, http.StatusNoContent, header...))
	check(t, expect(auth, http.StatusTooManyRequests, header...))

	docker(t, "stop", id)
	if got := docker(t, "inspect", "--format", "{{.Config.User}} {{.State.ExitCode}}", id); got != "65532:65532 0" {
		t.Errorf("the user and the exit code: %s", got)
	}
}

// expect sends a request, and returns an error unless the answer has the status. header has names
// and values in turn.
func expect(url string, status int, header ...string) error {
	request, err := http.NewRequest(http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	for i := 0; i < len(header); i += 2 {
		request.Header.Set(header[i], header[i+1])
	}
	response, err := traffic.Client().Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != status {
		return fmt.Errorf("%s: %s, want %d", url, response.Status, status)
	}
	return nil
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func startDaemon(t *testing.T) {
	t.Setenv("DOCKER_BUILDKIT", "0")
	daemon := program.Start(t, exec.Command("dockerd", "--storage-driver=vfs", "--iptables=false", "--ip6tables=false"))
	t.Cleanup(func() { _ = daemon.Stop(syscall.SIGTERM) })
	program.Await(t, func() error {
		if daemon.Ended() {
			t.Fatal("dockerd has ended")
		}
		_, err := program.Output(exec.Command("docker", "version"))
		return err
	})
}

func docker(t *testing.T, args ...string) string {
	t.Helper()
	return program.Must(t, exec.Command("docker", args...))
}

// compose runs Compose 2, which is a plugin of docker, or else the older docker-compose.
func compose(t *testing.T, args ...string) string {
	t.Helper()
	args = append([]string{"-p", "shoal", "-f", "deploy/compose.yaml"}, args...)
	if exec.Command("docker", "compose", "version").Run() == nil {
		return docker(t, append([]string{"compose"}, args...)...)
	}
	return program.Must(t, exec.Command("docker-compose", args...))
}

// someReplica returns the id of a container.
func someReplica(t *testing.T) string {
	t.Helper()
	return strings.Fields(docker(t, "ps", "--quiet", "--filter", "label=com.docker.compose.service=replica"))[0]
}

func scale(t *testing.T, n int) {
	t.Helper()
	compose(t, "up", "-d", "--no-build", "--no-recreate", "--scale", fmt.Sprint("replica=", n))
	awaitServing(t, n)
}

// awaitServing waits until the load balancer uses n replicas, and each knows n members.
func awaitServing(t *testing.T, n int) {
	t.Helper()
	program.Await(t, func() error {
		servers := map[string]bool{}
		for range 4 * n {
			response, err := traffic.Client().Get(balancer + "/test")
			if err != nil {
				return err
			}
			response.Body.Close()
			servers[response.Header.Get("X-Served-By")] = true
		}
		if len(servers) != n || servers[""] { // HAProxy's own answers have no name
			return fmt.Errorf("%v answer, want %d replicas", servers, n)
		}
		for range 2 * n {
			members, err := traffic.Members(balancer)
			if members != n {
				return fmt.Errorf("a replica knows %d members, want %d: %v", members, n, err)
			}
		}
		return nil
	})
}
