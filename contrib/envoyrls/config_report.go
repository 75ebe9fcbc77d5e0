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

// maxFaults is the largest number of faults in one error, and of warnings.
const maxFaults = 100

// report collects the faults and warnings of some files.
type report struct {
	file     string // the one that is being read
	faults   []error
	warnings []error
	more     int // the number of faults after the first maxFaults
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

// yamlError adds the errors of the YAML library.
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

// otherFields reports the fields that a level doesn't know.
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
