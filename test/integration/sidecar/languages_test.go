//go:build programs

package sidecar

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"testing"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/credential"
	"github.com/shoal-dev/shoal/contrib/httpapi"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

const token = "5f0c1e9ab7d24386c0a9e4f17b3d8265"

// service is a Go replica with a limited page and the JSON API.
type service struct {
	gossip, address string
	node            *cluster.Node
	server          *http.Server
}

func (s *service) start(t *testing.T, seeds []string) {
	t.Helper()
	rule := bucket.MustRule("api", limit)
	s.node = startNode(t, s.gossip, seeds...)
	api, err := httpapi.New(s.node, httpapi.Options{Rule: httpapi.Rules(rule, healthRule(t)), Token: credential.New(token)})
	setup.Must(t, err)
	mux := http.NewServeMux()
	mux.Handle("/shoal/", http.StripPrefix("/shoal", api))
	mux.Handle("/", httpmw.New(s.node, httpmw.ClientIP()).With(rule).Wrap(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})))
	listener, err := net.Listen("tcp", s.address)
	setup.Must(t, err)
	server := &http.Server{Handler: mux}
	go server.Serve(listener)
	t.Cleanup(func() { server.Close() })
	s.server = server
}

const sharedPage = "other-languages.md"

// example says how to run an application in testdata/apps.
type example struct {
	name, file string
	// trustProxy is the beginning of the page's code for an application behind a proxy.
	imports, trustProxy string
	run                 func(t *testing.T, env []string, code string) (address string)
}

var examples = []example{
	{"Flask", "app.py", "from werkzeug.middleware.proxy_fix import ProxyFix\n", "app.wsgi_app =", startPython},
	{"Express", "app.mjs", "", "app.set(", express(5)},
}

func (e example) start(t *testing.T, env []string) (address string) {
	return e.run(t, env, read(t, "testdata/apps/"+e.file))
}

func (e example) startBehindProxy(t *testing.T, env []string) (address string) {
	return e.run(t, env, e.imports+read(t, "testdata/apps/"+e.file)+inlineCode(t, sharedPage, e.trustProxy))
}

func startFlask(t *testing.T, env []string) (address string) { return examples[0].start(t, env) }

func startPython(t *testing.T, env []string, code string) (address string) {
	dir, address := python.project(t), program.FreeAddress(t)
	write(t, dir, "app.py", code)
	start(t, dir, env, "gunicorn", "--workers", "2", "--bind", address, "app:app")
	program.AwaitPort(t, address)
	return address
}

// expressProject returns a directory with the client, a major version of Express, and other limiters.
func expressProject(t *testing.T, version int) string {
	dir := nodeJS.project(t)
	nodeInstall(t, dir, "--omit=dev")
	nodeUseExpress(t, dir, fmt.Sprint("express", version))
	return dir
}

// express returns a function that runs code with a major version of Express.
func express(version int) func(t *testing.T, env []string, code string) (address string) {
	return func(t *testing.T, env []string, code string) string {
		dir := expressProject(t, version)
		address := program.FreeAddress(t)
		_, port, _ := net.SplitHostPort(address)
		start(t, dir, append(env, "PORT="+port), "node", write(t, dir, "app.mjs", code))
		program.AwaitPort(t, address)
		return address
	}
}

// Flask under gunicorn, Express and three Go replicas share one limit, which survives a rolling
// restart.
func TestLanguagesShareALimit(t *testing.T) {
	var services []*service
	var seeds []string
	for range 3 {
		s := &service{gossip: program.FreeAddress(t), address: program.FreeAddress(t)}
		services, seeds = append(services, s), append(seeds, s.gossip)
	}
	awaitCluster := func() {
		for _, s := range services {
			program.AwaitTrue(t, "a cluster of three", func() bool { return s.node.Ready() && len(s.node.Status().Members) == 3 })
		}
	}
	for _, s := range services {
		s.start(t, seeds)
	}
	awaitCluster()
	addresses := []string{services[0].address}
	for i, e := range examples {
		addresses = append(addresses, e.start(t, services[i].env()))
	}

	sent := 0
	sendRequests := func(n int) {
		t.Helper()
		for range n {
			address := addresses[sent%len(addresses)]
			sent++
			status, header := send(t, "GET", "http://"+address+"/", "203.0.113.7")
			switch {
			case sent <= 10 && status != http.StatusOK:
				t.Errorf("request %d to %s: status %d, want 200", sent, address, status)
			case sent > 10 && (status != http.StatusTooManyRequests || header.Get("Retry-After") == ""):
				t.Errorf("request %d to %s: status %d with %v, want 429 with Retry-After", sent, address, status, header)
			}
		}
	}
	sendRequests(3)
	for _, s := range services {
		setup.Must(t, s.server.Shutdown(context.Background()))
		setup.Must(t, s.node.Close())
		s.start(t, seeds)
		awaitCluster()
		sendRequests(2)
	}
	sendRequests(31)
}

// exampleEnv returns the environment of an example that calls the API at a URL.
func exampleEnv(url string) []string {
	return []string{"SHOAL_URL=" + url, "SHOAL_API_TOKEN=" + token, "PASSWORD=right"}
}

func (a *api) env() []string     { return exampleEnv("http://" + a.address) }
func (s *service) env() []string { return exampleEnv("http://" + s.address + "/shoal") }
func (s *sidecar) env() []string { return exampleEnv("http://" + s.api) }

// A flood has put all shared buckets of the rule api into debt, as the reports of slack do.
func TestHealthCheckPassesInAFlood(t *testing.T) {
	for _, e := range examples {
		t.Run(e.name, func(t *testing.T) {
			rule := bucket.MustRule("api", "10/day fixed; slack 4")
			a := startAPI(t, rule)
			for i := range 50_000 {
				_, err := a.node.Adjust(t.Context(), rule, fmt.Sprint("invented ", i), 4)
				setup.Must(t, err)
			}
			url := "http://" + e.start(t, a.env())
			if page, health := do(t, "GET", url, ""), do(t, "GET", url+"/health", ""); page != 429 || health != 200 {
				t.Errorf("statuses of / and /health = %d and %d, want 429 and 200", page, health)
			}
			a.server.Close()
			if status := do(t, "GET", url+"/health", ""); status != 500 {
				t.Errorf("status of /health without a sidecar = %d, want 500", status)
			}
		})
	}
}
