package envoyrls

import (
	"cmp"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/shoal-dev/shoal/internal/middleware/clientaddr"
	"github.com/shoal-dev/shoal/internal/middleware/keyfunc"
)

// canonicalValue normalizes a descriptor entry's value, so that equivalent values share a bucket.
// Operators name the entries freely, so the kind of value (address, path, credential) must often be
// inferred from the value itself.
func canonicalValue(key, value string) string {
	if address, ok := clientaddr.Parse(value); ok {
		return clientaddr.UnwrapIPv4(address).String()
	}
	switch {
	case isPath(key, value):
		return cleanPath(value)
	case hasWord(key, "host", "authority", "domain"):
		return keyfunc.HeaderKey("Host", value)
	case hasAuthScheme(value):
		// Count all malformed Basic credentials under the one key "Basic", because Envoy's protocol
		// can't reject a client's request as malformed.
		return cmp.Or(keyfunc.HeaderKey("Authorization", value), "Basic")
	}
	return keyfunc.HeaderKey(key, value)
}

// keyOfValue returns the limiter key for a canonical value. An address gets the same key as from
// httpmw.ClientIP; any other value is its own key.
func keyOfValue(value string) string {
	if !strings.Contains(value, ":") { // only IPv6 addresses differ from their keys
		return value
	}
	if key, ok := clientaddr.Default().KeyOfText(value); ok {
		return key
	}
	return value
}

// isPath reports whether an entry holds a request path. A leading slash is not enough, because a
// base64 API key may begin with one.
func isPath(key, value string) bool {
	if !strings.HasPrefix(value, "/") {
		return false
	}
	return strings.Contains(value, "?") || hasWord(key, "path", "uri", "url")
}

// hasWord reports whether a key contains one of the words, ignoring case.
func hasWord(key string, words ...string) bool {
	key = strings.ToLower(key)
	return slices.ContainsFunc(words, func(word string) bool { return strings.Contains(key, word) })
}

// cleanPath decodes escapes, and removes the query, dot segments, and repeated and trailing
// slashes. It also lowercases the path, because Express and ASP.NET ignore case, and removes
// parameters such as ";v=1", which servlet containers ignore.
func cleanPath(target string) string {
	if end := strings.IndexAny(target, "?#"); end >= 0 {
		target = target[:end]
	}
	// Strip parameters both before and after unescaping. In /a;x%2Fy, unescaping first would turn a part of
	// the parameter into a segment, and in /a;%zz it would fail. In /a%3Bx, only unescaping reveals the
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

// hasAuthScheme reports whether value begins with an Authorization scheme, such as "Bearer".
func hasAuthScheme(value string) bool {
	scheme, rest := keyfunc.CutScheme(value)
	return rest != "" && slices.Contains([]string{"basic", "bearer", "token"}, strings.ToLower(scheme))
}

// unescape decodes escapes such as %2F. If any escape is invalid, it returns s unchanged.
func unescape(s string) string {
	if u, err := url.PathUnescape(s); err == nil {
		return u
	}
	return s
}
