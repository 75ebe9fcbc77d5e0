package fibermw

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/gofiber/fiber/v3"
)

// canonicalPath returns one path for all spellings that Fiber's router takes for the same. Otherwise
// "/LOGIN/" would get its own bucket, or pass a SkipIf for every path but "/login".
// path is a copy of c.Path, from which Fiber has removed dot segments.
func canonicalPath(app *fiber.App, path, pattern string) string {
	config := app.Config()
	if !config.UnescapePath {
		// Keep %2F encoded, because the router doesn't take it for a slash.
		path = unescape(strings.ReplaceAll(path, "%2F", "%252F"))
	}
	if !config.CaseSensitive {
		path = inCaseOf(pattern, path)
	}
	if !config.StrictRouting {
		path = strings.TrimRight(path, "/")
		if path == "" || strings.HasSuffix(pattern, "/") {
			path += "/"
		}
	}
	return path
}

// inCaseOf returns path spelled like pattern as far as the two agree, and the rest in lower case. For
// the pattern "/Users/:id", the path "/USERS/Ann" becomes "/Users/ann". Like the router, inCaseOf
// changes only ASCII letters.
func inCaseOf(pattern, path string) string {
	spelled, agrees := []byte(path), true
	for i, b := range spelled {
		agrees = agrees && i < len(pattern) && lower(pattern[i]) == lower(b)
		if agrees {
			spelled[i] = pattern[i]
		} else {
			spelled[i] = lower(b)
		}
	}
	if string(spelled) == path { // saves an allocation
		return path
	}
	return string(spelled)
}

func lower(b byte) byte {
	if 'A' <= b && b <= 'Z' {
		return b + 'a' - 'A'
	}
	return b
}

// setPathValues gives r the decoded parameters of the route or the prefix that the Middleware was added
// to. The parameters of a later route are missing, because Fiber parses them only when it runs that
// route.
func setPathValues(r *http.Request, c fiber.Ctx) {
	for _, name := range c.Route().Params {
		value := strings.Clone(c.Params(name))
		if !c.App().Config().UnescapePath {
			value = unescape(value)
		}
		r.SetPathValue(name, value)
		if name == "*1" || name == "+1" { // as in c.Params, "*" and "+" also name the first wildcard
			r.SetPathValue(name[:1], value)
		}
	}
}

// unescape decodes s, unless it has a malformed escape, which Fiber accepts.
func unescape(s string) string {
	if decoded, err := url.PathUnescape(s); err == nil {
		return decoded
	}
	return s
}
