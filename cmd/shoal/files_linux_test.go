package main

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"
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

// startWith1024Files starts a sidecar process that may open 1,024 files. checkFiles fails the test
// unless half of them are left for the cluster.
func startWith1024Files(t *testing.T, args ...string) (log *output, checkFiles func()) {
	log = new(output)
	sidecar := exec.Command("sh", append([]string{"-c", `ulimit -n 1024 && exec "$@"`, "sh", os.Args[0], "-ops", "127.0.0.1:0"}, args...)...)
	sidecar.Env, sidecar.Stderr = append(os.Environ(), asSidecar+"=1"), log
	if err := sidecar.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		sidecar.Process.Kill()
		sidecar.Wait()
	})
	return log, func() {
		files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", sidecar.Process.Pid))
		if err != nil || len(files) > 512 || strings.Contains(log.String(), "too many open files") {
			t.Errorf("the sidecar has %d open files (error %v), want at most 512 and no complaint in the log:\n%s", len(files), err, log)
		}
	}
}

// With 1,100 idle connections to each port, all ports answer.
func TestNoPortStarvesAnother(t *testing.T) {
	log, checkFiles := startWith1024Files(t, "-rules", rulesOfTheDocs(t), "-no-token", "-listen", "127.0.0.1:0", "-envoy", "127.0.0.1:0")
	for _, flag := range []string{"ops", "envoy", "listen"} {
		address := log.address(t, flag)
		for range 1100 {
			conn, err := net.Dial("tcp", address)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
		}
	}
	client := http.Client{Timeout: time.Minute}
	for flag, path := range map[string]string{"ops": "/healthz", "listen": "/openapi.yaml"} {
		w, err := client.Get("http://" + log.address(t, flag) + path)
		if err != nil {
			t.Fatal(err)
		}
		w.Body.Close()
	}
	askEnvoy(t, log.address(t, "envoy"))
	checkFiles()
}

// A flood of requests on three proxy ports gets 128 connections in all. The other requests wait,
// and each is answered in the end.
func TestProxyPortsShareAConnectionLimit(t *testing.T) {
	const ports, perPort, limit = 3, 200, 1024 / 8
	work := newHeldWork()
	app := httptest.NewServer(work)
	defer app.Close()
	defer work.finish()
	log, checkFiles := startWith1024Files(t, "-rules", write(t, "rules: {api: 1000/day}"), "-upstream", app.URL, "-hops", "0",
		"-proxy", "127.0.0.1:0=api", "-proxy", "127.0.0.1:0=api", "-proxy", "127.0.0.1:0=api")
	log.address(t, "ops")
	var clients []*client
	for _, address := range proxyAddresses(log) {
		for range perPort {
			c := dial(t, address)
			c.send("GET / HTTP/1.1", "Connection: close")
			clients = append(clients, c)
		}
	}
	await(t, "a full proxy", func() bool { return work.started.Load() >= limit })
	log.await(t, regexp.MustCompile(`(the proxy has no free connection)`))
	awaitStatus(t, "http://"+log.address(t, "ops")+"/healthz", http.StatusOK)
	checkFiles()
	if n := work.started.Load(); n != limit {
		t.Errorf("%d requests run, want %d", n, limit)
	}
	work.finish()
	for _, c := range clients {
		c.expect(http.StatusOK)
		c.Close()
	}
	if n := work.started.Load(); n != ports*perPort {
		t.Errorf("%d requests have run, want %d", n, ports*perPort)
	}
}
