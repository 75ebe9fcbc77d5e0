//go:build nightly

package docs_test

import (
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// libraries are the large dependencies, each with a statement that links what Shoal uses of it.
var libraries = []struct{ row, path, use string }{
	{"a bare HTTP server", "net/http", `http.ListenAndServe("", http.NewServeMux())`},
	{"with gRPC and protobuf", "google.golang.org/grpc", `grpc.NewClient(""); grpc.NewServer().Serve(nil)`},
	{"and memberlist", "github.com/hashicorp/memberlist", `memberlist.Create(memberlist.DefaultLANConfig())`},
	{"and httpsnoop", "github.com/felixge/httpsnoop", `httpsnoop.Wrap(nil, httpsnoop.Hooks{})`},
}

// The table in docs/dependencies.md has the sizes of programs that use one more library each.
func TestSizesOfBinaries(t *testing.T) {
	page := readFiles(t, `^docs/dependencies\.md$`)["docs/dependencies.md"]
	check := func(row string, arguments ...string) {
		binary := filepath.Join(t.TempDir(), "binary")
		build := exec.Command("go", append([]string{"build", "-o", binary}, arguments...)...)
		build.Env = append(os.Environ(), "GOOS=linux", "GOARCH=amd64")
		if out, err := build.CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", build, err, out)
		}
		file, err := os.Stat(binary)
		if err != nil {
			t.Fatal(err)
		}
		got := float64(file.Size()) / 1e6
		t.Logf("%s: %.1f MB", row, got)
		cell := regexp.MustCompile(regexp.QuoteMeta(row) + `[^|\n]*\| ([\d.]+) \|`).FindStringSubmatch(page)
		if cell == nil {
			t.Errorf("docs/dependencies.md has no row %q", row)
		} else if want, _ := strconv.ParseFloat(cell[1], 64); math.Abs(got-want) > want/20 {
			t.Errorf("%s: %.1f MB, want within 5 %% of the page's %.1f MB", row, got, want)
		}
	}

	var imports, uses strings.Builder
	source := filepath.Join(t.TempDir(), "main.go")
	for _, l := range libraries {
		imports.WriteString("import " + strconv.Quote(l.path) + "\n")
		uses.WriteString(l.use + "\n")
		if err := os.WriteFile(source, []byte("package main\n"+imports.String()+"func main() {\n"+uses.String()+"}\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		check(l.row, source)
	}
	check("and Shoal", "./examples/hello")
	check("stripped", "-ldflags=-s -w", "./examples/hello")
	check("-tags grpcnotrace", "-ldflags=-s -w", "-tags=grpcnotrace", "./examples/hello")
}
