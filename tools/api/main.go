// Api prints the exported API of the packages that users import, one line for each name, like the
// files in the directory api of the Go repository. .ci/run compares the result with api.txt. After
// a deliberate change, run this in the directory tools:
//
//	GOWORK=off go run ./api >../api.txt
package main

import (
	"fmt"
	"go/types"
	"log"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/tools/go/packages"
)

const module = "github.com/shoal-dev/shoal"

func main() {
	root, err := filepath.Abs("..")
	if err != nil {
		log.Fatal(err)
	}
	all, err := packages.Load(&packages.Config{
		Mode: packages.NeedName | packages.NeedTypes,
		Dir:  root,
		Env:  append(os.Environ(), "GOWORK="+filepath.Join(root, "go.work")),
	}, "work")
	if err != nil {
		log.Fatal(err)
	}
	if packages.PrintErrors(all) > 0 {
		os.Exit(1)
	}
	notForUsers := regexp.MustCompile(`/(internal|test|cmd|ring|transport)(/|$)`)
	var lines []string
	for _, p := range all {
		if !notForUsers.MatchString(p.PkgPath) {
			lines = append(lines, describe(p.Types)...)
		}
	}
	slices.Sort(lines)
	fmt.Println(strings.Join(lines, "\n"))
}

// describe returns the lines of api.txt for a package.
func describe(p *types.Package) (lines []string) {
	qualifier := func(other *types.Package) string {
		if other == p {
			return ""
		}
		return other.Name()
	}
	for _, name := range p.Scope().Names() {
		object := p.Scope().Lookup(name)
		if !object.Exported() {
			continue
		}
		switch object := object.(type) {
		case *types.TypeName:
			lines = append(lines, describeType(object, qualifier)...)
		case *types.Const:
			lines = append(lines, types.ObjectString(object, qualifier)+" = "+object.Val().ExactString())
		default:
			lines = append(lines, types.ObjectString(object, qualifier))
		}
	}
	// If a function returns from inside a loop over an iterator, the compiler gives its unnamed results
	// names such as "#rv1". Remove them, or api.txt would change with the function's body.
	inventedName := regexp.MustCompile(`#rv\d+ `)
	for i := range lines {
		lines[i] = strings.TrimPrefix(p.Path(), module+"/") + ": " + inventedName.ReplaceAllString(lines[i], "")
	}
	return lines
}

// describeType returns a line for a type, and one for each exported field and method. For an alias,
// these are the fields and methods of the type that it stands for.
func describeType(name *types.TypeName, qualifier types.Qualifier) (lines []string) {
	add := func(format string, args ...any) {
		lines = append(lines, "type "+name.Name()+strings.TrimRight(fmt.Sprintf(format, args...), " "))
	}
	t := types.Unalias(name.Type())
	withAllMethods := types.Type(types.NewPointer(t))
	switch underlying := t.Underlying().(type) {
	case *types.Struct:
		add(" struct")
		for i := range underlying.NumFields() {
			if f := underlying.Field(i); f.Exported() {
				add(", field %s %s %s", f.Name(), types.TypeString(f.Type(), qualifier), underlying.Tag(i))
			}
		}
	case *types.Interface:
		add(" interface")
		withAllMethods = t
	default:
		add(" %s", types.TypeString(underlying, qualifier))
	}
	ofValue := types.NewMethodSet(t)
	for m := range types.NewMethodSet(withAllMethods).Methods() {
		if !m.Obj().Exported() {
			continue
		}
		kind := "method"
		if ofValue.Lookup(nil, m.Obj().Name()) == nil {
			kind = "pointer method"
		}
		add(", %s %s%s", kind, m.Obj().Name(), strings.TrimPrefix(types.TypeString(m.Type(), qualifier), "func"))
	}
	return lines
}
