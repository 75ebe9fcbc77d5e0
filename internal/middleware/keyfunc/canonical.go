package keyfunc

import (
	"encoding/base64"
	"net"
	"net/url"
	"strings"
	"unicode"
	"unicode/utf8"
)

// HeaderKey returns the canonical key for a header value, so that all spellings that a server
// treats as equal share a bucket. name is case-insensitive. For Basic credentials with invalid
// base64, it returns "".
func HeaderKey(name, value string) string {
	is := func(other string) bool { return strings.EqualFold(name, other) }
	value = strings.TrimSpace(value)
	switch {
	case is("Authorization"), is("Proxy-Authorization"):
		if token := bearerToken(value); token != "" {
			return stripJWTSignature(token)
		}
		value = canonicalCredentials(value)
	case is("Host"), is("X-Forwarded-Host"), is(":authority"):
		return hostName(value)
	}
	return stripJWTSignature(value)
}

// canonicalCredentials normalizes an Authorization value to a capitalized scheme, one space and the
// rest. Servers ignore the scheme's case and the number of spaces (RFC 9110, section 11.4).
func canonicalCredentials(value string) string {
	scheme, rest := CutScheme(value)
	if rest == "" { // an API key without a scheme
		return scheme
	}
	if strings.EqualFold(scheme, "Basic") {
		return basicCredentials(rest)
	}
	return strings.ToUpper(scheme[:1]) + strings.ToLower(scheme[1:]) + " " + rest
}

// basicCredentials re-encodes a login in canonical base64. Decoders ignore the spare bits of the
// last character, so one login could otherwise have several keys. It returns "" for invalid base64,
// because servers disagree on what that decodes to.
func basicCredentials(encoded string) string {
	login, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(encoded, "="))
	if err != nil {
		return ""
	}
	return "Basic " + base64.StdEncoding.EncodeToString(login)
}

// bearerToken returns the token in an Authorization value, or "" if the scheme isn't Bearer.
func bearerToken(value string) string {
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

// canonicalCookie returns one text for all spellings of a cookie's value. gin and Express decode cookies, so
// "ab", "%61b" and "a%62" are one session to them, and must not get a bucket each. gin also reads "+" as a
// space.
func canonicalCookie(value string) string {
	if decoded, err := url.PathUnescape(value); err == nil {
		value = decoded
	}
	return stripJWTSignature(strings.ReplaceAll(strings.Trim(value, `"`), " ", "+"))
}

// hostName returns a host in lower case, without port or trailing dot, so that a client can't get
// new buckets by varying the spelling.
func hostName(value string) string {
	if host, _, err := net.SplitHostPort(value); err == nil {
		value = host
	}
	return strings.ToLower(strings.Trim(value, "[]."))
}

// stripJWTSignature returns the signed part of a JWT (RFC 7515, section 7.1). A client can write a valid
// signature in several ways, and would get a bucket for each. Any other text is returned unchanged.
func stripJWTSignature(text string) string {
	if strings.HasPrefix(text, "eyJ") && strings.Count(text, ".") == 2 { // a JWT begins with {" in base64url
		return text[:strings.LastIndexByte(text, '.')]
	}
	return text
}

func trim(s string) string { return strings.TrimFunc(s, isPadding) }

// isPadding reports whether some servers ignore r around credentials. It accepts more than RFC 9110 does: the
// white space of Unicode and of JavaScript, and invalid UTF-8, which a server may read as white space in
// Latin-1. Otherwise a client could get a new bucket for one credential by adding such characters.
func isPadding(r rune) bool { return unicode.IsSpace(r) || r == '\uFEFF' || r == utf8.RuneError }
