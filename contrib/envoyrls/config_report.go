package envoyrls

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/shoal-dev/shoal/contrib/rules"
	"github.com/shoal-dev/shoal/internal/yamltext"
)

// maxDiagnostics is the maximum number of errors that are kept, and likewise of warnings.
const maxDiagnostics = 100

// diagnostics collects the errors and warnings found in configuration files.
type diagnostics struct {
	file     string // name of the file being read
	errs     []error
	warnings []error
	omitted  int // number of errors beyond maxDiagnostics
}

func (d *diagnostics) errorf(at position, format string, args ...any) {
	if len(d.errs) < maxDiagnostics {
		d.errs = append(d.errs, d.newError(at, format, args...))
	} else {
		d.omitted++
	}
}

func (d *diagnostics) warnf(at position, format string, args ...any) {
	if len(d.warnings) < maxDiagnostics {
		d.warnings = append(d.warnings, d.newError(at, format, args...))
	}
}

func (d *diagnostics) newError(at position, format string, args ...any) *rules.Error {
	return &rules.Error{File: d.file, Line: at.line, Column: at.column, Problem: fmt.Sprintf(format, args...)}
}

// insertTypo inserts an error at the given index of d.errs, for the first line of the file that has a typo
// such as a tab. The whole file is searched, because a no-break space in the indentation moves a field
// to another level, and the YAML library may notice that only many lines later.
func (d *diagnostics) insertTypo(index int, data []byte) {
	for number, line := range yamltext.Lines(data) {
		if typo := yamltext.Typo(line); typo != "" {
			d.errs = slices.Insert(d.errs, index, error(d.newError(position{line: number}, "this line %s", typo)))
			return
		}
	}
}

// addYAMLError records each problem in an error from the YAML library.
func (d *diagnostics) addYAMLError(kind string, err error) {
	causes := []*yaml.LoadError{{Message: err.Error()}}
	if several, ok := errors.AsType[*yaml.LoadErrors](err); ok {
		causes = several.Errors
	} else if one, ok := errors.AsType[*yaml.LoadError](err); ok {
		causes[0] = one
	}
	for _, e := range causes {
		d.errorf(position{e.Mark.Line, e.Mark.Column}, "%s: %.200s", kind, e.Message)
	}
}

// checkUnknownFields records a warning for each field that belongs at another level, and an error
// for each field that is valid nowhere.
func (d *diagnostics) checkUnknownFields(fields map[string]yaml.Node) {
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		at := position{line: fields[name].Line}
		if slices.Contains(fieldNames[:], name) {
			d.warnf(at, "%q has no effect at this level", name)
		} else {
			d.errorf(at, "unknown field %.50q; the fields are %s", name, strings.Join(fieldNames[:], ", "))
		}
	}
}

func (d *diagnostics) err() error {
	if d.omitted > 0 {
		return errors.Join(append(d.errs, fmt.Errorf("and %d more", d.omitted))...)
	}
	return errors.Join(d.errs...)
}
