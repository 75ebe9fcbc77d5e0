package docs_test

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// Some packages add pages to http.DefaultServeMux when they are imported. docs/security.md names the
// one that comes with Shoal, and the build tag that omits it.
func TestPagesOnTheDefaultMux(t *testing.T) {
	const tag, trace = "grpcnotrace", "golang.org/x/net/trace"
	withPages := []string{"expvar", "net/http/pprof", trace}
	for tags, want := range map[string][]string{"": {trace}, tag: nil} {
		out, err := exec.Command("go", "list", "-deps", "-tags="+tags, "./cluster", "./httpmw", "./grpcmw", "./outgoing").Output()
		if err != nil {
			t.Fatal(err)
		}
		got := slices.DeleteFunc(strings.Fields(string(out)), func(p string) bool { return !slices.Contains(withPages, p) })
		if !slices.Equal(got, want) {
			t.Errorf("with the tags %q, Shoal imports %q, want %q", tags, got, want)
		}
	}
	for _, path := range []string{"docs/security.md", "deploy/Dockerfile", "deploy/Dockerfile.sidecar", ".goreleaser.yaml"} {
		if !strings.Contains(readFiles(t, "^"+path+"$")[path], tag) {
			t.Errorf("%s lacks the build tag %s", path, tag)
		}
	}
}
