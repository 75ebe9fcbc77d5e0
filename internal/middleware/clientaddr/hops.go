package clientaddr

import (
	"net/netip"
	"strconv"
	"strings"
)

// maxAddressLen is the maximum length of an address as text. Real addresses are shorter, even with
// brackets, a zone and a port.
const maxAddressLen = 128

// hopSyntax parses a header that holds a list of addresses. Each proxy appends the address of its
// client.
type hopSyntax interface {
	// cut splits a line before its last element; more is false for the only element. The text to
	// the left of the element must not influence the split, because a client can write that text.
	cut(line string) (element, rest string, more bool)
	// address returns the address in the element; ok is false if the element has none.
	address(element string) (a netip.Addr, ok bool)
}

// forwardedFor is the syntax of X-Forwarded-For.
type forwardedFor struct{}

func (forwardedFor) cut(line string) (element, rest string, more bool) {
	i := strings.LastIndexByte(line, ',')
	return line[i+1:], line[:max(i, 0)], i >= 0
}

func (forwardedFor) address(element string) (netip.Addr, bool) {
	return parseAddress(trim(element), isPort)
}

// trim removes the white space that RFC 9110 allows around an element of a list.
func trim(s string) string { return strings.Trim(s, " \t") }

// parseAddress reads an address in all forms that proxies write: 203.0.113.7, 203.0.113.7:80,
// 2001:db8::1, [2001:db8::1], [2001:db8::1]:80. CloudFront omits the brackets, as in
// 2001:db8::1:54321, so the last group is read as a port if the whole text isn't an address. isPort
// says which ports are valid.
func parseAddress(s string, isPort func(string) bool) (netip.Addr, bool) {
	if len(s) > maxAddressLen {
		return netip.Addr{}, false
	}
	if inner, bracketed := strings.CutPrefix(s, "["); bracketed {
		host, port, closed := strings.Cut(inner, "]")
		number, hasColon := strings.CutPrefix(port, ":")
		hasPort := hasColon && isPort(number)
		if port != "" && !hasPort {
			return netip.Addr{}, false
		}
		if !closed || !strings.Contains(host, ":") {
			return netip.Addr{}, false
		}
		return parseHost(host)
	}
	colon := strings.LastIndexByte(s, ':')
	if colon < 0 {
		return parseHost(s)
	}
	if a, ok := parseHost(s); ok {
		return a, true
	}
	if !isPort(s[colon+1:]) {
		return netip.Addr{}, false
	}
	return parseHost(s[:colon])
}

// parseHost reads an address without brackets and port, and drops its zone.
//
// The zone must be a plain name, although netip accepts any text after a %. Suppose that a client sends
// ::ffff:192.0.2.7%" in X-Forwarded-For, a proxy appends the real address, and a framework takes both for one
// quoted element. The real address would then be dropped as a part of the zone, and the client could choose
// any key.
func parseHost(s string) (netip.Addr, bool) {
	a, err := netip.ParseAddr(s)
	if err != nil || !isPlainName(a.Zone()) {
		return netip.Addr{}, false
	}
	return a.Unmap().WithZone(""), true
}

// isPlainName reports whether s has only ASCII letters, digits, dots, underscores and hyphens.
func isPlainName(s string) bool {
	return strings.TrimLeft(s, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-") == ""
}

// isPort reports whether s is a port number.
func isPort(s string) bool {
	_, err := strconv.ParseUint(s, 10, 16)
	return err == nil
}
