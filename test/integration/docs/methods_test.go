package docs_test

import (
	"reflect"
	"regexp"
	"slices"
	"testing"

	"github.com/shoal-dev/shoal/cluster"
)

// The tables in the documentation of package cluster are the only list of what a Node can do.
func TestClusterListsTheMethodsOfNode(t *testing.T) {
	doc := readFiles(t, `^cluster/doc\.go$`)["cluster/doc.go"]
	listed := []string{"Format", "LogValue", "String"} // fmt and slog call these
	for _, row := range regexp.MustCompile(`(?m)^//\tto .*$`).FindAllString(doc, -1) {
		listed = append(listed, regexp.MustCompile(`\b[A-Z]\w+`).FindAllString(row, -1)...)
	}
	node := reflect.TypeFor[*cluster.Node]()
	for method := range node.Methods() {
		if !slices.Contains(listed, method.Name) {
			t.Errorf("cluster/doc.go doesn't list Node.%s", method.Name)
		}
	}
	for _, name := range listed {
		if _, ok := node.MethodByName(name); !ok {
			t.Errorf("cluster/doc.go lists %s, which is no method of Node", name)
		}
	}
}
