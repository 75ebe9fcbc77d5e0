//go:build unix

// Package examples runs the programs of the directory examples as real processes.
package examples

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

const (
	sourceDir = "../../../examples"
	password  = "9f3c1b7e5a2d48c6b0e7f19a3d5c8b24"
)

// command returns a command that runs an example.
func command(t *testing.T, name string, env []string, args ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.Command(program.Build(t, "examples/"+name), args...)
	cmd.Env = environment(env...)
	return cmd
}

// environment adds variables to those of the test. The long timeout keeps the failure policy out of
// the tests on a busy machine.
func environment(env ...string) []string {
	return slices.Concat(os.Environ(), []string{"SHOAL_REQUEST_TIMEOUT=10s", "ADMIN_PASSWORD=" + password, "DATABASE_URL=", "no_proxy=*"}, env)
}

// withoutServers has the flags with which each service starts without a database.
var withoutServers = map[string][]string{"production": nil, "quotas": {"-sample"}}

// A replica is a process of an example that has a port for clients and one for operators.
type replica struct {
	*program.Process
	listen, ops string
}

func start(t *testing.T, name string, env []string, args ...string) *replica {
	t.Helper()
	cmd := command(t, name, env, args...)
	addresses := program.FreeAddresses(t, 2)
	cmd.Args = append(cmd.Args, "-listen", addresses[0], "-ops", addresses[1])
	return &replica{program.Start(t, cmd), addresses[0], addresses[1]}
}

// admin returns the URL of the admin page, with an operator's credentials.
func (r *replica) admin() string { return "ann:" + password + "@" + r.ops + "/admin/" }

func (r *replica) awaitReady(t *testing.T) {
	t.Helper()
	program.Await(t, r.checkReady)
	program.AwaitPort(t, r.ops)
}

func (r *replica) checkReady() error {
	response, err := get(r.listen + "/readyz")
	if err == nil && response.StatusCode != http.StatusOK {
		return fmt.Errorf("GET %s/readyz = %s", r.listen, response.Status)
	}
	return err
}

func (r *replica) checkEnded() error {
	if !r.Ended() {
		return errors.New("the replica still runs")
	}
	return nil
}

type response struct {
	*http.Response
	body string
}

// get sends a request to a URL without a scheme. header has names and values in turn.
func get(url string, header ...string) (response, error) { return send("GET", url, "", header...) }

func post(url, form string) (response, error) {
	return send("POST", url, form, "Content-Type", "application/x-www-form-urlencoded")
}

func send(method, url, body string, header ...string) (response, error) {
	request, err := http.NewRequest(method, "http://"+url, strings.NewReader(body))
	if err != nil {
		return response{}, err
	}
	for field := range slices.Chunk(header, 2) {
		request.Header.Set(field[0], field[1])
	}
	request.Close = true // or an unused connection would delay the server's shutdown
	r, err := http.DefaultClient.Do(request)
	if err != nil {
		return response{}, err
	}
	defer r.Body.Close()
	text, err := io.ReadAll(r.Body)
	return response{r, string(text)}, err
}
