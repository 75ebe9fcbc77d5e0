package rules

import (
	"fmt"
	"regexp"
	"slices"

	"go.yaml.in/yaml/v4"

	"github.com/shoal-dev/shoal/internal/yamltext"
)

// notAMapping records that n should be a mapping. The cause is often a typo: to YAML, a line without
// the space after its colon, such as api:5/minute, is a valid string.
func (p *parser) notAMapping(n *yaml.Node, rule, problem string) {
	p.errorf(n, rule, "%s", p.withTypo(problem, n.Line))
}

// withTypo puts the likely cause before a problem, if one of the lines has a typo.
func (p *parser) withTypo(problem string, lines ...int) string {
	// Errors beyond maxErrors aren't shown, so don't scan the whole file again for each of them.
	if p.errCount >= maxErrors {
		return problem
	}
	for number, line := range yamltext.Lines(p.data) {
		if !slices.Contains(lines, number) {
			continue
		}
		if typo := typoIn(line); typo != "" {
			return fmt.Sprintf("line %d %s (%s)", number, typo, problem)
		}
	}
	return problem
}

var (
	listItem    = regexp.MustCompile(`^ *- `)
	anyColon    = regexp.MustCompile(`^[^#]*[:：]`)
	properColon = regexp.MustCompile(`^[^#]*:(\s|$)`)
)

// typoIn is like yamltext.Typo, but also finds lines that don't have the form name: value.
func typoIn(line string) string {
	if typo := yamltext.Typo(line); typo != "" {
		return typo
	}
	switch {
	case listItem.MatchString(line):
		return "begins a list; remove the dash"
	case anyColon.MatchString(line) && !properColon.MatchString(line):
		return "needs a plain colon and a space after the name"
	}
	return ""
}
