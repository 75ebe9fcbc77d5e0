package ginmw

import (
	"net/http"

	"github.com/gin-gonic/gin"

	"github.com/shoal-dev/shoal/httpmw"
)

// Value counts by the value that an earlier middleware has stored with c.Set(key, value), such as
// the user. The value must be a string, an integer or a fmt.Stringer. A request without it gets
// 400; see httpmw.FirstOf for a fallback.
func Value(key string) httpmw.Key {
	return httpmw.ContextValue(valueKey(key))
}

// Key counts by the result of f. A request for which f returns "" gets 400. See [Func] for the
// rules that f must follow.
func Key(f func(*gin.Context) string) httpmw.Key {
	key := Func(f)
	return httpmw.KeyFunc(func(r *http.Request) (string, error) { return key(r), nil })
}

// Cost adapts f for httpmw.CostBy. See [Func] for the rules that f must follow.
func Cost(f func(*gin.Context) (tokens int64, err error)) httpmw.CostFunc {
	mustHaveFunc(f != nil)
	return func(r *http.Request) (int64, error) {
		c, restore := swapRequest(r)
		defer restore()
		return f(c)
	}
}

// Func adapts f for httpmw.SkipIf, httpmw.Limits.RuleBy, and wherever else httpmw takes a function
// of the request. f must be safe for concurrent use, and must not write a response. It may read the
// form, or the body with Context.ShouldBindBodyWith; the handler can then read them in the same
// way.
//
// The returned function panics for a request that has not passed through a [Middleware].
func Func[T any](f func(*gin.Context) T) func(*http.Request) T {
	mustHaveFunc(f != nil)
	return func(r *http.Request) T {
		c, restore := swapRequest(r)
		defer restore()
		return f(c)
	}
}

// Refused adapts f for the field Refused of httpmw.Responses. f writes the response to a request
// that doesn't reach its handler. The rate limit headers and the status of the refusal are already
// set, and f need not call Abort.
func Refused(f func(*gin.Context, httpmw.Refusal)) func(http.ResponseWriter, *http.Request, httpmw.Refusal) {
	mustHaveFunc(f != nil)
	return func(w http.ResponseWriter, r *http.Request, why httpmw.Refusal) {
		c, restore := swapRequest(r)
		defer restore()
		c.Status(why.Status)
		response := &writer{ResponseWriter: c.Writer, limitWriter: w}
		c.Writer = response
		defer func() { c.Writer = response.ResponseWriter }()

		f(c, why)
		if response.statusSet {
			response.commit()
		}
	}
}

// swapRequest returns the gin.Context of r, and sets its Request to r until restore is called. r is the
// copy of the request that httpmw passes to the handler. If the user's function parses the form, which
// consumes the body, the form must be stored in r, or the handler would find it empty.
func swapRequest(r *http.Request) (c *gin.Context, restore func()) {
	c = contextOf(r).gin
	previous := c.Request
	c.Request = r
	return c, func() { c.Request = previous }
}

func mustHaveFunc(ok bool) {
	if !ok {
		panic("ginmw: the function is nil")
	}
}
