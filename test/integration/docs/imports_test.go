package docs_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "github.com/shoal-dev/shoal/"

// allowedImports says which packages of Shoal a package may import: imports point downwards
// only. The most specific directory counts. Tests may import more.
var allowedImports = map[string][]string{
	"ring":                                {},
	"internal/unreadable":                 {},
	"internal/pb":                         {"internal/unreadable"},
	"internal/lag":                        {},
	"internal/clock":                      {},
	"internal/shorten":                    {},
	"internal/bounded":                    {"internal/shorten"},
	"internal/drain":                      {},
	"internal/errno":                      {},
	"internal/parallel":                   {},
	"internal/wire":                       {},
	"internal/location":                   {},
	"internal/limit":                      {"internal/wire"},
	"internal/store":                      {"internal/clock", "internal/wire", "internal/limit", "internal/unreadable"},
	"internal/opaque":                     {"internal/clock", "internal/limit"},
	"bucket":                              {"internal/catalog", "internal/opaque", "internal/limit", "internal/shorten"},
	"transport":                           {"internal/lag", "internal/clock", "internal/pb", "internal/limit", "internal/store", "internal/unreadable", "ring"},
	"internal/exception":                  {"bucket", "internal/opaque"},
	"bucket/buckettest":                   {"bucket", "internal/catalog", "internal/limit", "internal/opaque", "internal/backchannel"},
	"cluster/internal/usercode":           {},
	"cluster/internal/overrides":          {"internal/pb", "cluster/internal/replica", "cluster/internal/idle"},
	"cluster/internal/logqueue":           {"internal/bounded", "internal/shorten"},
	"cluster/internal/inforce":            {"bucket", "internal/exception", "internal/backchannel", "internal/opaque", "internal/store"},
	"cluster/internal/replica":            {},
	"cluster/internal/handoff":            {"cluster/internal/replica"},
	"cluster/internal/idle":               {"internal/clock"},
	"cluster/internal/denials":            {"internal/clock", "internal/limit", "internal/store"},
	"cluster/internal/slack":              {"internal/clock", "internal/limit", "internal/store", "cluster/internal/replica", "cluster/internal/idle"},
	"cluster/internal/stats":              {"internal/clock", "internal/store"},
	"cluster/internal/slots":              {"bucket", "internal/lag", "internal/clock", "internal/pb", "internal/parallel", "internal/store", "ring", "cluster/internal/replica", "cluster/internal/idle"},
	"cluster/internal/port":               {"internal/bounded", "internal/errno", "internal/lag", "internal/clock", "cluster/internal/idle"},
	"cluster/internal/membership":         {"internal/errno", "internal/lag", "cluster/internal/usercode", "internal/clock", "internal/pb", "internal/parallel", "ring", "transport", "cluster/internal/replica", "cluster/internal/idle", "cluster/internal/port"},
	"cluster/internal/reports":            {"internal/clock", "internal/pb", "internal/limit", "internal/store", "internal/unreadable", "transport", "cluster/internal/replica"},
	"cluster/internal/partition":          {"internal/clock", "internal/pb", "internal/limit", "internal/store", "internal/unreadable", "ring", "cluster/internal/handoff", "cluster/internal/reports", "cluster/internal/replica"},
	"cluster/internal/ownership":          {"internal/clock", "internal/pb", "internal/limit", "internal/store", "internal/unreadable", "ring", "transport", "cluster/internal/partition", "cluster/internal/reports", "cluster/internal/replica", "cluster/internal/idle"},
	"cluster/internal/routing":            {"bucket", "internal/clock", "internal/lag", "internal/opaque", "internal/store", "transport", "cluster/internal/denials", "cluster/internal/idle", "cluster/internal/membership", "cluster/internal/ownership", "cluster/internal/replica", "cluster/internal/reports", "cluster/internal/slack"},
	"cluster/internal/waiting":            {"bucket", "internal/backchannel", "internal/limit", "internal/opaque", "internal/store"},
	"cluster/internal/snapshots":          {"cluster/internal/usercode", "internal/clock", "internal/pb", "internal/parallel", "cluster/internal/replica", "cluster/internal/idle"},
	"cluster":                             {"internal/bounded", "internal/drain", "internal/lag", "internal/exception", "internal/backchannel", "internal/location", "internal/clock", "internal/pb", "bucket", "internal/catalog", "internal/opaque", "internal/parallel", "internal/limit", "internal/store", "ring", "transport", "cluster/internal"},
	"internal/middleware/clientaddr":      {},
	"internal/middleware/keyfunc":         {"internal/catalog", "internal/exception", "internal/middleware/clientaddr"},
	"internal/middleware/ratelimitfields": {"bucket", "internal/limit", "internal/opaque"},
	"internal/backchannel":                {"bucket", "internal/opaque"},
	"internal/ownlimit":                   {"bucket", "internal/catalog", "internal/opaque", "internal/backchannel"},
	"internal/catalog":                    {},
	"internal/middleware":                 {"internal/ownlimit", "internal/exception", "bucket", "internal/bounded", "internal/catalog", "internal/middleware/keyfunc", "internal/middleware/ratelimitfields", "internal/opaque", "internal/parallel", "internal/backchannel"},
	"httpmw":                              {"bucket", "internal/bounded", "internal/middleware"},
	"grpcmw":                              {"bucket", "httpmw", "internal/bounded", "internal/middleware"},
	"outgoing":                            {"bucket", "internal/backchannel", "internal/catalog", "internal/opaque"},
}

// allowedModules are the modules that a service needs if it imports any package in
// allowedImports.
var allowedModules = []string{
	"github.com/hashicorp/memberlist", "github.com/buraksezer/consistent",
	"github.com/cespare/xxhash/v2", "github.com/dchest/siphash",
	"github.com/felixge/httpsnoop", "github.com/dunglas/httpsfv",
	"google.golang.org/grpc", "google.golang.org/protobuf", "google.golang.org/genproto/googleapis/rpc/errdetails",
}

// clockFree are the packages that get the time as an argument.
var clockFree = []string{"ring", "internal/wire", "internal/limit", "internal/store", "bucket", "cluster/internal/handoff", "cluster/internal/partition", "cluster/internal/replica", "cluster/internal/reports", "cluster/internal/denials", "cluster/internal/stats"}

// sourceFile is a parsed Go file below one of the directories in allowedImports.
type sourceFile struct {
	dir  string // of the package
	name string
	*ast.File
}

func TestImports(t *testing.T) {
	for _, f := range sourceFiles(t) {
		for _, spec := range f.Imports {
			imported, _ := strconv.Unquote(spec.Path.Value)
			if problem := importProblem(f.dir, imported); problem != "" {
				t.Errorf("%s imports %s: %s", f.name, imported, problem)
			}
			if imported == "time" && slices.Contains(clockFree, f.dir) {
				for _, call := range clockCalls(f.File) {
					t.Errorf("%s calls time.%s; take the time as an argument", f.name, call)
				}
			}
		}
	}
}

// The simulator can step only the wall clock of package clock. So no other code of a node reads
// one.
func TestWallClock(t *testing.T) {
	wall := regexp.MustCompile(`time\.Now\(\)\.(Unix|UTC|In\(|Local)|\.Round\(0\)`)
	for name, text := range readFiles(t, `^(cluster|transport)/.*\.go$`) {
		if wall.MatchString(text) && !strings.HasSuffix(name, "_test.go") {
			t.Errorf("%s reads the wall clock; use clock.Clock.Wall", name)
		}
	}
}

func TestImportProblem(t *testing.T) {
	for _, tt := range []struct {
		dir, imported string
		allowed       bool
	}{
		{"bucket", "time", true},
		{"bucket", module + "internal/limit", true},
		{"bucket", module + "cluster", false},
		{"bucket", "github.com/prometheus/client_golang/prometheus", false},
		{"transport", module + "bucket", false},
		{"cluster", module + "cluster/internal/slots", true},
		{"cluster/internal/slots", module + "cluster", false},
		{"httpmw", module + "cluster", false},
	} {
		if problem := importProblem(tt.dir, tt.imported); (problem == "") != tt.allowed {
			t.Errorf("%s imports %s: %q, want allowed %t", tt.dir, tt.imported, problem, tt.allowed)
		}
	}
}

// importProblem says why a package may not import another, or "".
func importProblem(dir, imported string) string {
	isBelow := func(parent string) bool { return imported == parent || strings.HasPrefix(imported, parent+"/") }
	if host, _, _ := strings.Cut(imported, "/"); !strings.Contains(host, ".") {
		return "" // the standard library
	}
	if strings.HasPrefix(imported, module) {
		if slices.ContainsFunc(allowedImports[dir], func(a string) bool { return isBelow(module + a) }) {
			return ""
		}
		return "imports point downwards only; see allowedImports"
	}
	if slices.ContainsFunc(allowedModules, isBelow) {
		return ""
	}
	return "every service would need this module; see allowedModules"
}

// clockCalls returns the functions of package time that read a clock or wait.
func clockCalls(f *ast.File) (calls []string) {
	ast.Inspect(f, func(n ast.Node) bool {
		if s, ok := n.(*ast.SelectorExpr); ok {
			if p, ok := s.X.(*ast.Ident); ok && p.Name == "time" &&
				slices.Contains([]string{"Now", "Since", "Until", "Sleep", "After", "AfterFunc", "Tick", "NewTimer", "NewTicker"}, s.Sel.Name) {
				calls = append(calls, s.Sel.Name)
			}
		}
		return true
	})
	return calls
}

// sourceFiles parses the Go files of all packages in allowedImports, without tests.
func sourceFiles(t *testing.T) (files []sourceFile) {
	root := os.DirFS(".")
	found := map[string]bool{}
	err := fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		dir := path.Dir(name)
		_, checked := allowedImports[dir]
		if err != nil || d.IsDir() || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") || !checked {
			return err
		}
		text, err := fs.ReadFile(root, name)
		if err != nil {
			return err
		}
		f, err := parser.ParseFile(token.NewFileSet(), name, text, parser.ParseComments)
		files = append(files, sourceFile{dir, name, f})
		found[dir] = true
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if len(found) != len(allowedImports) {
		t.Errorf("found %d of %d packages", len(found), len(allowedImports))
	}
	return files
}
