package middleware

import (
	"encoding/base64"
	"net"
	"strings"
	"unicode"
	"unicode/utf8"
)

// HeaderKey returns the key for the value of a header. It is the same for all spellings that a server takes
// for one value. The case of name doesn't matter.
func HeaderKey(name, value string) string {
	is := func(other string) bool { return strings.EqualFold(name, other) }
	value = strings.TrimSpace(value)
	switch {
	case is("Authorization"), is("Proxy-Authorization"):
		if token := afterBearer(value); token != "" {
			return withoutSignature(token)
		}
		value = credentials(value)
	case is("Host"), is("X-Forwarded-Host"), is(":authority"):
		return hostName(value)
	}
	return withoutSignature(value)
}

// credentials returns a value of Authorization with a scheme such as "Basic", and one space after it. The case
// of a scheme and the number of spaces mean nothing (RFC 9110, section 11.4).
func credentials(value string) string {
	scheme, rest := CutScheme(value)
	if rest == "" { // an API key without a scheme
		return scheme
	}
	if strings.EqualFold(scheme, "Basic") {
		rest = canonicalBase64(rest)
	}
	return strings.ToUpper(scheme[:1]) + strings.ToLower(scheme[1:]) + " " + rest
}

// canonicalBase64 encodes the bytes of a text again. Decoders ignore the spare bits of the last character, and that
// of nginx also ignores everything from the first "=". Those of Python and Node.js skip foreign characters.
func canonicalBase64(text string) string {
	unpadded, _, _ := strings.Cut(text, "=")
	unpadded = strings.Map(standardBase64, unpadded)
	if len(unpadded)%4 == 1 { // too few bits for a byte
		unpadded = unpadded[:len(unpadded)-1]
	}
	data, _ := base64.RawStdEncoding.DecodeString(unpadded) // the characters and the length are valid
	return base64.StdEncoding.EncodeToString(data)
}

// standardBase64 returns a character in the standard alphabet (RFC 4648), or -1 for a foreign one.
func standardBase64(r rune) rune {
	switch {
	case r == '-':
		return '+'
	case r == '_':
		return '/'
	case strings.ContainsRune("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/", r):
		return r
	}
	return -1
}

// afterBearer returns the text after the scheme Bearer, or "".
func afterBearer(value string) string {
	if scheme, token := CutScheme(value); strings.EqualFold(scheme, "Bearer") {
		return token
	}
	return ""
}

// CutScheme splits a value of Authorization at the first white space.
func CutScheme(value string) (scheme, rest string) {
	value = trim(value)
	end := strings.IndexFunc(value, isPadding)
	if end < 0 {
		return value, ""
	}
	return value[:end], trim(value[end:])
}

// hostName returns a host in lower case, without its port and a final dot. A client can vary all three.
func hostName(value string) string {
	if host, _, err := net.SplitHostPort(value); err == nil {
		value = host
	}
	return strings.ToLower(strings.Trim(value, "[]."))
}

// withoutSignature returns the signed part of a JWT (RFC 7515, section 7.1). Other texts stay the same.
func withoutSignature(text string) string {
	if strings.HasPrefix(text, "eyJ") && strings.Count(text, ".") == 2 { // a JWT begins with {" in base64url
		return text[:strings.LastIndexByte(text, '.')]
	}
	return text
}

func trim(s string) string { return strings.TrimFunc(s, isPadding) }

// isPadding reports whether some server ignores a character around credentials. That is more than RFC 9110 allows: the
// white space of Unicode and of JavaScript, and that of Latin-1, which isn't UTF-8.
func isPadding(r rune) bool { return unicode.IsSpace(r) || r == '\uFEFF' || r == utf8.RuneError }
