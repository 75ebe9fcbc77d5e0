package docs_test

import (
	"go/ast"
	"go/types"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestBackgroundListsAllGoroutines(t *testing.T) {
	files := readFiles(t, `^(cluster|transport)/.*\.go$`)
	list, _, _ := strings.Cut(files["cluster/background.go"], "\nfunc ")
	start := regexp.MustCompile(`\b(?:Go|TryGo|run|background|tryBackground|alwaysBackground|start|forEachParallel)\((?:[\w.]+, )?("[^"]+")`)
	started := map[string]bool{}
	for file, text := range files {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		for _, match := range start.FindAllStringSubmatch(text, -1) {
			started[match[1]] = true
			if !strings.Contains(list, match[1]) {
				t.Errorf("%s starts %s, which cluster/background.go doesn't list", file, match[1])
			}
		}
	}
	for _, name := range regexp.MustCompile(`"[a-z ]+"`).FindAllString(list[strings.Index(list, "//"):], -1) {
		if !started[name] {
			t.Errorf("cluster/background.go lists %s, which nothing starts", name)
		}
	}
}

// A user can't name a type of an internal package, and the documentation doesn't show it.
func TestClusterExportsNoInternalType(t *testing.T) {
	for _, f := range sourceFiles(t) {
		if filepath.Dir(f.name) != "cluster" {
			continue
		}
		internal := map[string]bool{"ring": true, "transport": true}
		for _, spec := range f.Imports {
			if path := strings.Trim(spec.Path.Value, `"`); strings.Contains(path, "/internal/") {
				internal[filepath.Base(path)] = true
			}
		}
		ast.FileExports(f.File)
		ast.Inspect(f.File, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				return n.Recv == nil || ast.IsExported(strings.TrimPrefix(types.ExprString(n.Recv.List[0].Type), "*"))
			case *ast.BlockStmt, *ast.ValueSpec: // an error may have an internal value
				return false
			case *ast.SelectorExpr:
				if internal[types.ExprString(n.X)] {
					t.Errorf("%s exports %s", f.name, types.ExprString(n))
				}
			}
			return true
		})
	}
}
