package envoyrls

import (
	"cmp"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/shoal-dev/shoal/internal/middleware"
	"github.com/shoal-dev/shoal/internal/middleware/clientaddr"
)

// canonical returns one spelling for all values of an entry that mean the same. Envoy copies them
// from a client's request, and the operator names the keys freely, so the value itself must often
// show what it is.
func canonical(key, value string) string {
	if address, ok := clientaddr.Parse(value); ok {
		return clientaddr.Embedded(address).String()
	}
	switch {
	case isPath(key, value):
		return cleanPath(value)
	case hasWord(key, "host", "authority", "domain"):
		return middleware.HeaderKey("Host", value)
	case hasScheme(value):
		// The protocol has no answer for a bad request, so all invalid credentials share a bucket.
		return cmp.Or(middleware.HeaderKey("Authorization", value), "Basic")
	}
	return middleware.HeaderKey(key, value)
}

// keyOfValue returns the key for a canonical value: that of httpmw.ClientIP for an address, or else
// the value.
func keyOfValue(value string) string {
	if !strings.Contains(value, ":") { // only IPv6 addresses share a key
		return value
	}
	if key, ok := clientaddr.Default().KeyOfText(value); ok {
		return key
	}
	return value
}

// isPath reports whether an entry has the target of a request. A slash alone doesn't show that,
// because an API key in base64 may begin with one.
func isPath(key, value string) bool {
	if !strings.HasPrefix(value, "/") {
		return false
	}
	return strings.Contains(value, "?") || hasWord(key, "path", "uri", "url")
}

// hasWord reports whether a key contains one of the words, in any case.
func hasWord(key string, words ...string) bool {
	key = strings.ToLower(key)
	return slices.ContainsFunc(words, func(word string) bool { return strings.Contains(key, word) })
}

// cleanPath removes the query, escapes, dot segments, and repeated and final slashes. It also
// removes case, which Express and ASP.NET ignore, and parameters such as ";v=1", which servlet
// containers ignore.
func cleanPath(target string) string {
	if end := strings.IndexAny(target, "?#"); end >= 0 {
		target = target[:end]
	}
	// A parameter can hide an escaped slash or an invalid escape, and an escape can hide a
	// parameter.
	target = withoutParameters(unescape(withoutParameters(target)))
	return strings.ToLower(path.Clean(target))
}

func withoutParameters(target string) string {
	segments := strings.Split(target, "/")
	for i := range segments {
		segments[i], _, _ = strings.Cut(segments[i], ";")
	}
	return strings.Join(segments, "/")
}

// hasScheme reports whether a value begins like that of the header Authorization.
func hasScheme(value string) bool {
	scheme, rest := middleware.CutScheme(value)
	return rest != "" && slices.Contains([]string{"basic", "bearer", "token"}, strings.ToLower(scheme))
}

// unescape replaces escapes such as %2F. A text with an invalid escape stays.
func unescape(s string) string {
	if u, err := url.PathUnescape(s); err == nil {
		return u
	}
	return s
}
