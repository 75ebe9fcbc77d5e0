package docs_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"log/slog"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// An attribute with one of slog's own keys appears twice in a JSON record. It also reaches the
// ReplaceAttr function that a user wrote for the built-in attribute, where its type causes a panic.
func TestLogRecordsAvoidBuiltInKeys(t *testing.T) {
	builtIn := []string{slog.TimeKey, slog.LevelKey, slog.MessageKey, slog.SourceKey}
	files, keys := token.NewFileSet(), 0
	for path, text := range readFiles(t, `\.go$`) {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(files, path, text, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			for _, arg := range logArguments(node) {
				literal, ok := arg.(*ast.BasicLit)
				if !ok {
					continue
				}
				keys++
				if key, _ := strconv.Unquote(literal.Value); slices.Contains(builtIn, key) {
					t.Errorf("%s: slog uses the key %q itself; choose another", files.Position(literal.Pos()), key)
				}
			}
		}
	}
	if keys < 100 {
		t.Errorf("found only %d literals in calls of loggers", keys)
	}
}

// takesAttributes matches slog's functions and methods, our helpers around them, and append.
var takesAttributes = regexp.MustCompile(`(?i)log|debug|info|warn|error|with|attr|^append$`)

// logArguments returns the expressions of a node that may be the keys of a log record.
func logArguments(node ast.Node) []ast.Expr {
	switch node := node.(type) {
	case *ast.CallExpr:
		if len(node.Args) > 0 && takesAttributes.MatchString(types.ExprString(node.Fun)) {
			return node.Args[:len(node.Args)-1] // a value follows each key
		}
	case *ast.CompositeLit:
		if node.Type != nil && types.ExprString(node.Type) == "[]any" {
			return node.Elts
		}
	}
	return nil
}
