package migrating_test

import (
	"go/ast"
	"go/doc"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// Each row of the table of features in the guide for Flask-Limiter names an example, and the
// example is a whole program without functions from elsewhere.
func TestTableOfFeatures(t *testing.T) {
	names, err := filepath.Glob("flask/*.go")
	setup.Must(t, err)
	var files []*ast.File
	for _, name := range names {
		f, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments)
		setup.Must(t, err)
		files = append(files, f)
	}
	isProgram := map[string]bool{}
	for _, e := range doc.Examples(files...) {
		isProgram["Example"+e.Name] = e.Play != nil
	}
	text, err := os.ReadFile("../../../docs/migrating/flask-limiter.md")
	setup.Must(t, err)
	rows := regexp.MustCompile("(?m)^\\|.*\\|.*\\| `(Example.*)` \\|$").FindAllStringSubmatch(string(text), -1)
	for _, row := range rows {
		if name := row[1]; !isProgram[name] {
			t.Errorf("%s is no example that is a whole program", name)
		}
	}
	if len(rows) < 30 {
		t.Errorf("found only %d rows", len(rows))
	}
}
