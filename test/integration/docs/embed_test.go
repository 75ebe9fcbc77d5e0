package docs_test

import (
	"net/http"
	"net/http/httptest"
	"os/exec"
	"slices"
	"strings"
	"testing"

	_ "github.com/shoal-dev/shoal/contrib/admin"
	_ "github.com/shoal-dev/shoal/grpcmw"
	_ "github.com/shoal-dev/shoal/httpmw"
)

// The binary of a service contains only allowedModules and their requirements. NOTICE names the
// license of each.
func TestEmbed(t *testing.T) {
	modulesOf := func(packages ...string) []string {
		list := exec.Command("go", append([]string{"list", "-deps", "-f", "{{with .Module}}{{.Path}}{{end}}"}, packages...)...)
		out, err := list.Output()
		if err != nil {
			t.Fatalf("running %v: %v", list, err)
		}
		return strings.Fields(string(out))
	}
	allowed := append(modulesOf(allowedModules...), strings.TrimSuffix(module, "/"))
	used := slices.Compact(slices.Sorted(slices.Values(modulesOf(module+"cluster", module+"httpmw"))))
	notice := strings.Fields(readFiles(t, `^NOTICE$`)["NOTICE"])
	for _, m := range used {
		if m+"/" != module && !slices.Contains(notice, m) {
			t.Errorf("NOTICE lacks the license of %s", m)
		}
	}
	for _, m := range modulesOf(module+"cluster", module+"httpmw", module+"grpcmw") {
		if !slices.Contains(allowed, m) {
			t.Errorf("a service needs %s", m)
		}
	}
}

// An import alone adds no page to a server. gRPC adds /debug/requests and /debug/events, for
// clients on the same host only.
func TestNothingIsServedByDefault(t *testing.T) {
	for _, path := range []string{"/", "/shoal/", "/metrics", "/debug/pprof/", "/debug/vars", "/debug/requests", "/debug/events"} {
		r := httptest.NewRequest("GET", path, nil)
		w := httptest.NewRecorder()
		http.DefaultServeMux.ServeHTTP(w, r)
		if w.Code < 400 {
			t.Errorf("GET %s = %d, want an error status", path, w.Code)
		}
	}
}
