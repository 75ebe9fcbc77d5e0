package bucket

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode"
)

// ParseRule parses a rule from a text with limits and settings, such as "5/second; penalty 20/hour;
// policy deny; mode shadow". Limits are written as for ParseLimits, with optional names, as in
// "daily = 100/day". A name that contains any of the characters " \ : = , ; | must be quoted as in
// Go. The parts may appear in any order. The error lists every invalid part, or else all problems
// that NewRule finds.
func ParseRule(name, text string, opts ...RuleOption) (*Rule, error) {
	p, errs := parseParts(text)
	for i, err := range errs {
		errs[i] = fmt.Errorf("bucket: rule %q: %w", shorten(name, 100), err)
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	for _, l := range p.penalties {
		p.opts = append(p.opts, WithPenalty(l))
	}
	return NewRule(name, p.limits, append(p.opts, opts...)...)
}

// parseParts parses the limits and settings in text. It returns an error for each invalid part.
func parseParts(text string) (p ruleParser, errs []error) {
	for i, part := range splitParts(text) {
		if err := p.parse(strings.TrimSpace(part)); err != nil {
			errs = append(errs, fmt.Errorf("part %d: %w", i+1, err))
		}
	}
	return p, errs
}

// ruleParser collects the parts of a rule. After an error, the parts serve only to find further
// errors.
type ruleParser struct {
	limits, penalties                         []Limit
	mode                                      Mode
	opts                                      []RuleOption
	hasPolicy, hasMode, hasSlack, hasPriority bool
}

func (p *ruleParser) parse(part string) error {
	setting, rest := cutSetting(part)
	switch setting {
	case "policy":
		policy, err := failurePolicies.parse(rest)
		if err != nil || p.hasPolicy {
			return fmt.Errorf("invalid or repeated policy %q; use local share, allow or deny", shorten(rest, 20))
		}
		p.hasPolicy = true
		p.opts = append(p.opts, WithFailurePolicy(policy))
	case "mode":
		mode, err := modes.parse(rest)
		if err != nil || p.hasMode {
			return fmt.Errorf("invalid or repeated mode %q; use enforce, shadow or off", shorten(rest, 20))
		}
		p.mode, p.hasMode = mode, true
		p.opts = append(p.opts, WithMode(mode))
	case "slack":
		tokens, err := strconv.ParseInt(rest, 10, 64)
		if err != nil || p.hasSlack {
			return fmt.Errorf("invalid or repeated slack %q; use a number of tokens, as in 1000/minute; slack 100", shorten(rest, 20))
		}
		p.hasSlack = true
		p.opts = append(p.opts, WithSlack(tokens))
	case "low priority":
		percent, err := strconv.Atoi(strings.TrimSpace(strings.TrimSuffix(rest, "%")))
		if err != nil || p.hasPriority {
			return fmt.Errorf("invalid or repeated low priority %q; use the percentage to reserve for other requests, as in 100/minute; low priority 20%%", shorten(rest, 20))
		}
		p.hasPriority = true
		p.opts = append(p.opts, withLowPriority(percent))
	case "penalty":
		l, err := parseNamedLimit(rest)
		p.penalties = append(p.penalties, l)
		return err
	default:
		l, err := parseNamedLimit(part)
		p.limits = append(p.limits, l)
		return err
	}
	return nil
}

// cutSetting splits a leading keyword, such as "policy", from the rest of text. setting is "" if
// there is no keyword, or if the keyword names a limit, as in "policy = 5/second".
func cutSetting(text string) (setting, rest string) {
	setting, rest = cutWord(text)
	if second, after := cutWord(rest); setting == "low" && second == "priority" {
		setting, rest = "low priority", after
	}
	if !isSettingKeyword(setting) || strings.HasPrefix(rest, "=") {
		return "", text
	}
	return setting, rest
}

// cutWord returns the first word in lower case, and the rest.
func cutWord(text string) (word, rest string) {
	end := strings.IndexFunc(text, unicode.IsSpace)
	if end < 0 {
		end = len(text)
	}
	return strings.ToLower(text[:end]), strings.TrimSpace(text[end:])
}

// parseNamedLimit reads [NAME "="] LIMIT.
func parseNamedLimit(s string) (Limit, error) {
	name, text, err := cutName(s, "=")
	if err != nil {
		return Limit{}, err
	}
	if strings.Contains(name, ":") && !strings.HasPrefix(s, `"`) {
		return Limit{}, fmt.Errorf("the name %q has a colon, so it must be quoted%s", shorten(name, 20), misplacedNameHint)
	}
	l, parseErr := parseLimit(strings.TrimSpace(text))
	if parseErr != nil {
		return Limit{}, parseErr
	}
	l.Name = name
	return l, nil
}

// cutName splits s at the separator mark into a name, which may be quoted, and the rest. If s has
// no separator, the name is empty.
func cutName(s, mark string) (name, rest string, err error) {
	if !strings.HasPrefix(s, `"`) {
		if name, rest, found := strings.Cut(s, mark); found {
			return strings.TrimSpace(name), rest, nil
		}
		return "", s, nil
	}
	quoted, err := strconv.QuotedPrefix(s)
	if err != nil {
		return "", "", fmt.Errorf("the quoted name at %q is unterminated, or is not a valid Go string literal", shorten(s, 20))
	}
	rest, found := strings.CutPrefix(strings.TrimSpace(s[len(quoted):]), mark)
	if !found {
		return "", "", fmt.Errorf("the name %s must be followed by %s", shorten(quoted, 20), mark)
	}
	name, err = strconv.Unquote(quoted)
	return name, rest, err
}

// quoteName returns the name, in quotes if necessary.
func quoteName(name string) string {
	setting, _ := cutSetting(name)
	if name == "" || name != strings.TrimSpace(name) || !isPrintable(name) || strings.ContainsAny(name, `"\:=,;|`) ||
		setting != "" {
		return strconv.Quote(name)
	}
	return name
}

// String returns the text of MarshalText, or "" for the zero Rule.
func (r *Rule) String() string {
	if r == nil || len(r.limits) == 0 {
		return ""
	}
	return quoteName(r.FullName()) + ": " + r.Text()
}

// Text returns the limits and all settings, without the name. ParseRule turns the text back into an
// equal rule, but without the exceptions that a rules file gives to single keys.
func (r *Rule) Text() string {
	parts := make([]string, 0, len(r.limits)+2)
	for i, l := range r.limits {
		part := l.namedText()
		if i >= r.firstPenalty() {
			part = "penalty " + part
		}
		parts = append(parts, part)
	}
	if r.slack > 0 {
		parts = append(parts, fmt.Sprint("slack ", r.slack))
	}
	if r.IsLowPriority() {
		parts = append(parts, fmt.Sprintf("low priority %d%%", r.reservedPercent))
	}
	if r.policy != LocalShare {
		parts = append(parts, "policy "+r.policy.String())
	}
	if r.mode != Enforce {
		parts = append(parts, "mode "+r.mode.String())
	}
	return strings.Join(parts, "; ")
}

// namedText returns the limit as written in a rule: "name = text", or only the text if the limit
// has no name.
func (l Limit) namedText() string {
	if l.Name == "" {
		return l.text()
	}
	return quoteName(l.Name) + " = " + l.text()
}

// MarshalText implements encoding.TextMarshaler. The text has the name, the limits and the
// settings:
//
//	login: 5 per 1 second; daily = 100 per 1 day fixed; penalty 20 per 1 hour; policy deny
//
// The zero Rule has no text.
func (r Rule) MarshalText() ([]byte, error) {
	if len(r.limits) == 0 {
		return nil, errors.New("bucket: the rule is empty; make a rule with NewRule")
	}
	return []byte(r.String()), nil
}

// UnmarshalText implements encoding.TextUnmarshaler. The text has a name, a colon, and the text for
// ParseRule. r must be the zero Rule, because a rule never changes once it is made. So set a
// default after parsing, not before. An error leaves r unchanged.
func (r *Rule) UnmarshalText(text []byte) error {
	s := strings.TrimSpace(string(text))
	if len(r.limits) > 0 {
		return fmt.Errorf("bucket: rule %q can't become %q, because a rule never changes; parse once, into a zero Rule", shorten(r.String(), 100), shorten(s, 100))
	}
	name, rest, err := cutName(s, ":")
	if err == nil && name == "" {
		err = errors.New("no name; write the name and a colon before the limits, as in login: 5/second")
	}
	if err != nil {
		return fmt.Errorf("bucket: rule %q: %w", shorten(s, 100), err)
	}
	parsed, err := ParseRule(name, rest)
	if err != nil {
		return err
	}
	*r = *parsed
	return nil
}

// Set implements flag.Value. It is equivalent to UnmarshalText.
func (r *Rule) Set(s string) error { return r.UnmarshalText([]byte(s)) }
