package clientaddr

import (
	"net/netip"
	"strings"
)

// forwarded is the syntax of the header Forwarded (RFC 7239):
//
//	Forwarded: for=203.0.113.7;proto=https, for="[2001:db8::1]:4711";by=_lb
//
// The header is read from the right, including quoted strings. So a client that sends an open quote
// can't change the element that a proxy has appended.
type forwarded struct{}

func (forwarded) cut(line string) (element, rest string, more bool) { return cutLast(line, ',') }

// address returns the address in the parameter "for". The case of names is ignored. Spaces around a
// parameter and missing quotes are accepted, because real proxies send both. An element with two
// parameters "for" is invalid.
func (forwarded) address(element string) (netip.Addr, bool) {
	var node, pair string
	for more := true; more; {
		pair, element, more = cutLast(element, ';')
		name, value, _ := strings.Cut(trim(pair), "=")
		if !strings.EqualFold(name, "for") {
			continue
		}
		if node != "" {
			return netip.Addr{}, false
		}
		if node = unquote(value); node == "" {
			return netip.Addr{}, false
		}
	}
	return parseAddress(node, isNodePort)
}

// cutLast splits s at the last separator outside of quoted strings.
func cutLast(s string, separator byte) (last, rest string, found bool) {
	quoted := false
	for i := len(s) - 1; i >= 0; i-- {
		switch {
		case s[i] == '"' && !(quoted && isEscaped(s[:i])):
			quoted = !quoted
		case s[i] == separator && !quoted:
			return s[i+1:], s[:i], true
		}
	}
	return s, "", false
}

// isEscaped reports whether the text ends in an odd number of backslashes, which escapes the next
// character.
func isEscaped(before string) bool {
	return (len(before)-len(strings.TrimRight(before, `\`)))%2 == 1
}

// unquote returns the text of a token or quoted string, or "" if s is invalid or longer than
// maxAddressLen.
func unquote(s string) string {
	if len(s) > maxAddressLen {
		return ""
	}
	inner, quoted := strings.CutPrefix(s, `"`)
	if !quoted {
		return s
	}
	inner, closed := strings.CutSuffix(inner, `"`)
	if !closed || isEscaped(inner) {
		return ""
	}
	if !strings.ContainsAny(inner, `"\`) {
		return inner
	}
	text := make([]byte, 0, len(inner))
	for i := 0; i < len(inner); i++ {
		switch inner[i] {
		case '"':
			return ""
		case '\\':
			i++ // in range: a trailing unpaired backslash was rejected above
		}
		text = append(text, inner[i])
	}
	return string(text)
}

// isNodePort reports whether s is a port of RFC 7239, section 6: a number or an obfuscated port.
func isNodePort(s string) bool {
	if hidden, ok := strings.CutPrefix(s, "_"); ok {
		return hidden != "" && isPlainName(hidden)
	}
	return isPort(s)
}
