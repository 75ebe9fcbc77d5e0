package bucket

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/shoal-dev/shoal/internal/shorten"
)

// cutName splits s at the separator mark into a name, which may be quoted, and the rest. If s has
// no separator, the name is empty.
func cutName(s, mark string) (name, rest string, err error) {
	if !isQuoted(s) {
		if name, rest, found := strings.Cut(s, mark); found {
			return strings.TrimSpace(name), rest, nil
		}
		return "", s, nil
	}
	quoted, err := strconv.QuotedPrefix(s)
	if err != nil {
		return "", "", fmt.Errorf("the quoted name at %q is unterminated, or is not a valid Go string literal", shorten.To(s, 20))
	}
	rest, found := strings.CutPrefix(strings.TrimSpace(s[len(quoted):]), mark)
	if !found {
		return "", "", fmt.Errorf("the name %s must be followed by %s", shorten.To(quoted, 20), mark)
	}
	name, err = strconv.Unquote(quoted)
	return name, rest, err
}

func isQuoted(s string) bool { return strings.HasPrefix(s, `"`) }

// quoteName returns the name, in quotes if necessary.
func quoteName(name string) string {
	setting, _ := cutSetting(name)
	if name == "" || name != strings.TrimSpace(name) || !isPrintable(name) || strings.ContainsAny(name, `"\:=,;|`) ||
		setting != "" || checkBareName(name) != nil {
		return strconv.Quote(name)
	}
	return name
}

// checkBareName returns an error if a limit's name without quotes is most likely a typo. Everything
// before the = is the name. So "5/minute quota = 100/day", which lacks a semicolon, would be one limit
// with the name "5/minute quota", and the limit of 5/minute would silently be lost.
func checkBareName(name string) error {
	short := shorten.To(name, 40)
	switch setting, rest := cutSetting(name); {
	case strings.ContainsAny(name, ",;|"):
		return fmt.Errorf("the name %q has a separator; write only one limit, or quote the name", short)
	case beginsWithLimit(name):
		return fmt.Errorf("the name %q begins with a limit; write a semicolon after that limit, or quote the name", short)
	case setting != "" && rest == "":
		return fmt.Errorf("%s takes no =; remove it, or write %q in quotes if that is the name of a limit", setting, short)
	case strings.HasPrefix(name, "#"):
		return fmt.Errorf("the name %q begins with #, but the text of a rule has no comments; remove the comment, or quote the name", short)
	}
	return nil
}

// beginsWithLimit reports whether a name has a limit and then further words, such as "5/minute quota"
// or "5/min quota". "24/7 support", "10 percent" and "5/second" don't.
func beginsWithLimit(name string) bool {
	p := limitParser{text: name}
	if _, hasCount := p.number(); !hasCount {
		return false
	}
	hasRate := (p.accept("/") || p.accept("per")) && p.acceptAnyPeriod()
	if !hasRate && !p.accept("concurrent") {
		return false
	}
	return strings.ContainsFunc(name[p.pos:], unicode.IsSpace)
}

// acceptAnyPeriod consumes a period, whose unit may be abbreviated, and reports whether there is one.
func (p *limitParser) acceptAnyPeriod() bool {
	start := p.skipSpace()
	if d, err := time.ParseDuration(p.word()); err == nil && d > 0 {
		return true
	}
	p.pos = start
	p.number()
	p.skipSpace()
	word := strings.ToLower(p.letters())
	return slices.ContainsFunc(units[:], func(u unit) bool { return abbreviates(word, u.name+"s") })
}
