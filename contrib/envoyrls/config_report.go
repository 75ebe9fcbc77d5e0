package envoyrls

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/shoal-dev/shoal/contrib/rules"
)

// maxDiagnostics is the maximum number of errors that are kept, and likewise of warnings.
const maxFaults = 100

// diagnostics collects the errors and warnings found in configuration files.
type report struct {
	file     string // name of the file being read
	faults   []error
	warnings []error
	more     int // number of errors beyond maxDiagnostics
}

func (r *report) fault(at position, format string, args ...any) {
	if len(r.faults) < maxFaults {
		r.faults = append(r.faults, r.describe(at, format, args...))
	} else {
		r.more++
	}
}

func (r *report) warn(at position, format string, args ...any) {
	if len(r.warnings) < maxFaults {
		r.warnings = append(r.warnings, r.describe(at, format, args...))
	}
}

func (r *report) describe(at position, format string, args ...any) *rules.Error {
	return &rules.Error{File: r.file, Line: at.line, Column: at.column, Problem: fmt.Sprintf(format, args...)}
}

// addYAMLError records each problem in an error from the YAML library.
func (r *report) yamlError(kind string, err error) {
	causes := []*yaml.LoadError{{Message: err.Error()}}
	if several, ok := errors.AsType[*yaml.LoadErrors](err); ok {
		causes = several.Errors
	} else if one, ok := errors.AsType[*yaml.LoadError](err); ok {
		causes[0] = one
	}
	for _, e := range causes {
		r.fault(position{e.Mark.Line, e.Mark.Column}, "%s: %.200s", kind, e.Message)
	}
}

// checkUnknownFields records a warning for each field that belongs at another level, and an error
// for each field that is valid nowhere.
func (r *report) otherFields(fields map[string]yaml.Node) {
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		at := position{line: fields[name].Line}
		if slices.Contains(fieldNames[:], name) {
			r.warn(at, "%q has no effect at this level", name)
		} else {
			r.fault(at, "unknown field %.50q; the fields are %s", name, strings.Join(fieldNames[:], ", "))
		}
	}
}

func (r *report) err() error {
	if r.more > 0 {
		return errors.Join(append(r.faults, fmt.Errorf("and %d more", r.more))...)
	}
	return errors.Join(r.faults...)
}
