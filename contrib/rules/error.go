package rules

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/shoal-dev/shoal/internal/shorten"
)

// maxErrors is the maximum number of problems listed for one file.
const maxErrors = 100

// Error describes one problem in a rules file.
type Error struct {
	File         string
	Line, Column int    // the position, from 1; columns count characters; 0 if unknown
	Rule         string // the name of the rule; "" outside of the rules
	Problem      string // what is wrong and how to fix it
	cause        error
}

// Error returns the problem on one line, such as
//
//	rules.yaml:4:10: rule "login": part 2: invalid or repeated policy "maybe"; use local share, allow or deny
func (e *Error) Error() string {
	var b strings.Builder
	b.WriteString(e.File)
	if e.Line > 0 {
		fmt.Fprintf(&b, ":%d", e.Line)
	}
	if e.Column > 0 {
		fmt.Fprintf(&b, ":%d", e.Column)
	}
	if e.Rule != "" {
		fmt.Fprintf(&b, ": rule %q", shorten.To(e.Rule, maxQuotedBytes))
	}
	return b.String() + ": " + e.Problem
}

// Unwrap returns the underlying error from package bucket or the YAML library, or nil.
func (e *Error) Unwrap() error { return e.cause }

// errorf records an error at n's position. rule is "" if the error doesn't concern a rule.
func (p *parser) errorf(n *yaml.Node, rule string, format string, args ...any) {
	p.add(&Error{Line: n.Line, Column: n.Column, Rule: rule, Problem: fmt.Sprintf(format, args...)})
}

// addError records an error from package bucket at n's position, splitting joined errors.
func (p *parser) addError(n *yaml.Node, rule string, err error) {
	for _, cause := range split(err) {
		p.add(&Error{Line: n.Line, Column: n.Column, Rule: rule, Problem: problemText(cause), cause: cause})
	}
}

// problemText describes an error from package bucket on one line. That package wraps each problem
// once, to add the name of the rule. problemText removes that wrapper, because an Error prints the name itself.
func problemText(err error) string {
	var problems []string
	for _, problem := range split(cmp.Or(errors.Unwrap(err), err)) {
		problems = append(problems, problem.Error())
	}
	return strings.Join(problems, "; ")
}

// split undoes errors.Join.
func split(err error) []error {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		return joined.Unwrap()
	}
	return []error{err}
}

func (p *parser) add(e *Error) {
	e.File = p.file
	p.errCount++
	if p.errCount <= maxErrors {
		p.errs = append(p.errs, e)
	}
}

func (p *parser) err() error {
	if more := p.errCount - maxErrors; more > 0 {
		p.errs = append(p.errs, fmt.Errorf("%s: and %d more", p.file, more))
	}
	return errors.Join(p.errs...)
}

// maxQuotedBytes is how much of a name or a value an error quotes.
const maxQuotedBytes = 50
