package middleware

import (
	"encoding/base64"
	"net"
	"strings"
	"unicode"
	"unicode/utf8"
)

// HeaderKey returns the key for the value of a header. It is the same for all spellings that a
// server takes for one value. The case of name doesn't matter. Basic credentials with invalid
// base64 have no key.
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

// credentials returns a value of Authorization with a scheme such as "Basic", and one space after
// it. The case of a scheme and the number of spaces mean nothing (RFC 9110, section 11.4).
func credentials(value string) string {
	scheme, rest := CutScheme(value)
	if rest == "" { // an API key without a scheme
		return scheme
	}
	if strings.EqualFold(scheme, "Basic") {
		return basicCredentials(rest)
	}
	return strings.ToUpper(scheme[:1]) + strings.ToLower(scheme[1:]) + " " + rest
}

// basicCredentials encodes a login again, because decoders ignore the spare bits of the last
// character. It returns "" for invalid base64, which each lenient server reads in its own way.
func basicCredentials(encoded string) string {
	login, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(encoded, "="))
	if err != nil {
		return ""
	}
	return "Basic " + base64.StdEncoding.EncodeToString(login)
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

// hostName returns a host in lower case, without its port and a final dot. A client can vary all
// three.
func hostName(value string) string {
	if host, _, err := net.SplitHostPort(value); err == nil {
		value = host
	}
	return strings.ToLower(strings.Trim(value, "[]."))
}

// withoutSignature returns the signed part of a JWT (RFC 7515, section 7.1). Other texts stay the
// same.
func withoutSignature(text string) string {
	if strings.HasPrefix(text, "eyJ") && strings.Count(text, ".") == 2 { // a JWT begins with {" in base64url
		return text[:strings.LastIndexByte(text, '.')]
	}
	return text
}

func trim(s string) string { return strings.TrimFunc(s, isPadding) }

// isPadding reports whether some server ignores a character around credentials. That is more than
// RFC 9110 allows: the white space of Unicode and of JavaScript, and that of Latin-1, which isn't
// UTF-8.
func isPadding(r rune) bool { return unicode.IsSpace(r) || r == '\uFEFF' || r == utf8.RuneError }
