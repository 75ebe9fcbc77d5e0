package rules

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// notAMapping records that n should be a mapping. To YAML, a line such as api:5/minute is a valid string.
func (p *parser) notAMapping(n *yaml.Node, rule, problem string) {
	p.errorf(n, rule, "%s", p.withSlip(problem, n.Line))
}

// withSlip puts the likely cause before a problem, if one of the lines has a slip.
func (p *parser) withSlip(problem string, lines ...int) string {
	if p.errCount >= maxErrors { // the problem won't be shown, and each search reads the file
		return problem
	}
	number := 0
	for line := range bytes.Lines(p.data) {
		number++
		if !slices.Contains(lines, number) {
			continue
		}
		if slip := slipIn(strings.TrimPrefix(string(line), "\uFEFF")); slip != "" {
			return fmt.Sprintf("line %d %s (%s)", number, slip, problem)
		}
	}
	return problem
}

var (
	fence       = regexp.MustCompile("^ *(```|~~~)")
	tabIndent   = regexp.MustCompile(`^ *\t`)
	listItem    = regexp.MustCompile(`^ *- `)
	anyColon    = regexp.MustCompile(`^[^#]*[:：]`)
	properColon = regexp.MustCompile(`^[^#]*:(\s|$)`)
)

// slipIn describes a mistake that an editor doesn't show, that comes with pasted text, or that YAML
// reports in other words. The result is "" if the line has none.
func slipIn(line string) string {
	for _, r := range line {
		if isInvisible(r) {
			return fmt.Sprintf("has the invisible character %U; use a plain space", r)
		}
	}
	switch {
	case fence.MatchString(line):
		return "is a Markdown fence; remove it"
	case tabIndent.MatchString(line):
		return "is indented with a tab; use spaces"
	case listItem.MatchString(line):
		return "begins a list; remove the dash"
	case anyColon.MatchString(line) && !properColon.MatchString(line):
		return "needs a plain colon and a space after the name"
	}
	return ""
}
