package main

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/credentials/insecure"

	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// asSidecar is a variable that makes the test program run the sidecar.
const asSidecar = "TEST_RUNS_SIDECAR"

func TestMain(m *testing.M) {
	if os.Getenv(asSidecar) != "" {
		main()
		return
	}
	m.Run()
}

// With 1,024 file descriptors and 1,100 idle connections to each port, all ports answer, and half
// of the descriptors are left for the cluster.
func TestNoPortStarvesAnother(t *testing.T) {
	log := new(output)
	sidecar := exec.Command("sh", "-c", `ulimit -n 1024 && exec "$@"`, "sh", os.Args[0],
		"-rules", rulesOfTheDocs(t), "-no-token", "-listen", "127.0.0.1:0", "-ops", "127.0.0.1:0", "-envoy", "127.0.0.1:0")
	sidecar.Env, sidecar.Stderr = append(os.Environ(), asSidecar+"=1"), log
	setup.Must(t, sidecar.Start())
	defer sidecar.Wait()
	defer sidecar.Process.Kill()

	for _, flag := range []string{"ops", "envoy", "listen"} {
		address := log.address(t, flag)
		for range 1100 {
			conn, err := net.Dial("tcp", address)
			setup.Must(t, err)
			defer conn.Close()
		}
	}
	client := http.Client{Timeout: time.Minute}
	for flag, path := range map[string]string{"ops": "/healthz", "listen": "/openapi.yaml"} {
		w, err := client.Get("http://" + log.address(t, flag) + path)
		setup.Must(t, err)
		w.Body.Close()
	}
	askEnvoy(t, log.address(t, "envoy"), insecure.NewCredentials())
	files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", sidecar.Process.Pid))
	if err != nil || len(files) > 512 || strings.Contains(log.String(), "too many open files") {
		t.Errorf("the sidecar has %d open files (error %v), want at most 512 and no complaint in the log:\n%s", len(files), err, log)
	}
}
