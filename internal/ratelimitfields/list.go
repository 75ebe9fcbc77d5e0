package ratelimitfields

import (
	"math"
	"slices"
	"strconv"
	"strings"
)

// element is an element of RateLimit or RateLimit-Policy: a string with parameters (RFC 9651,
// section 3.1).
type element struct {
	text      string // the whole element
	name      string // the string with its quotes
	remaining int64  // the parameter r, or math.MaxInt64
}

// parseElements appends the elements that another layer has set. ok is false if the list has elements of
// another type; such a list is replaced. Of two elements with one name, the element with fewer remaining
// tokens stays.
func parseElements(list []element, lines ...string) (_ []element, ok bool) {
	rest := strings.Join(lines, ",")
	for {
		rest = strings.TrimLeft(rest, " \t")
		end := endOfString(rest)
		if end == 0 {
			return nil, false
		}
		e := element{name: rest[:end], remaining: math.MaxInt64}
		params := endOfElement(rest[end:])
		if params < 0 {
			return nil, false
		}
		e.text = strings.TrimRight(rest[:end+params], " \t")
		if _, r, found := strings.Cut(e.text[end:], ";r="); found {
			r, _, _ = strings.Cut(r, ";")
			if n, err := strconv.ParseInt(r, 10, 64); err == nil {
				e.remaining = n
			}
		}
		if i := indexOf(list, e.name); i < 0 {
			list = append(list, e)
		} else if e.remaining < list[i].remaining {
			list[i] = e
		}
		if rest = rest[end+params:]; rest == "" {
			return list, true
		}
		rest = rest[1:] // the comma
	}
}

// endOfString returns the length of the quoted string at the beginning of s, or 0.
func endOfString(s string) int {
	if s == "" || s[0] != '"' {
		return 0
	}
	for i := 1; i < len(s); i++ {
		switch s[i] {
		case '\\':
			i++
		case '"':
			return i + 1
		}
	}
	return 0
}

// endOfElement returns the length of the parameters at the beginning of s, up to a comma or the end
// of s, or -1 if a quoted string has no end.
func endOfElement(s string) int {
	for i := 0; i < len(s); i++ {
		switch s[i] {
		case ',':
			return i
		case '"':
			end := endOfString(s[i:])
			if end == 0 {
				return -1
			}
			i += end - 1
		}
	}
	return len(s)
}

// AddPolicies adds the policies of a rule to the list of another layer. A policy replaces a policy
// with the same name.
func AddPolicies(others []string, policies string) string {
	if len(others) == 0 || len(others) == 1 && others[0] == policies {
		return policies
	}
	list, ok := parseElements(make([]element, 0, 4), others...)
	if !ok {
		return policies
	}
	own, _ := parseElements(make([]element, 0, 4), policies)
	for _, e := range own {
		if i := indexOf(list, e.name); i >= 0 {
			list[i] = e
		} else {
			list = append(list, e)
		}
	}
	return joinElements(list)
}

// AddLimit adds an element of RateLimit, with its name and its remaining tokens, to the list of another
// layer. The list is sorted by remaining tokens, but a limit that has denied the request comes first.
// Of two elements with one name, only the element with fewer remaining tokens stays. The element of the other
// layer must begin like the new element, so that a malformed element never hides the limit.
func AddLimit(others []string, text, name string, remaining int64, denied bool) string {
	if len(others) == 0 {
		return text
	}
	own := element{text: text, name: name, remaining: remaining}
	list, ok := parseElements(make([]element, 0, 4), others...)
	if !ok {
		return own.text
	}
	if i := indexOf(list, own.name); i >= 0 {
		if list[i].remaining < own.remaining && !denied && strings.HasPrefix(list[i].text[len(name):], ";r=") {
			own = list[i]
		}
		list = append(list[:i], list[i+1:]...)
	}
	place := 0
	for !denied && place < len(list) && list[place].remaining <= own.remaining {
		place++
	}
	return joinElements(slices.Insert(list, place, own))
}

func joinElements(list []element) string {
	texts := make([]string, 0, 4)
	for _, e := range list {
		texts = append(texts, e.text)
	}
	return strings.Join(texts, ", ")
}

func indexOf(list []element, name string) int {
	return slices.IndexFunc(list, func(e element) bool { return e.name == name })
}
