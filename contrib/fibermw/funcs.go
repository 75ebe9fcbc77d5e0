package fibermw

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/gofiber/fiber/v3"

	"github.com/shoal-dev/shoal/httpmw"
)

// Value counts by the value that an earlier middleware has stored with c.Locals(key, value), such as
// the user. The value must be a string, an integer or a fmt.Stringer. A request without it gets 400;
// see httpmw.FirstOf for a fallback. Value panics if key is nil.
func Value(key any) httpmw.Key {
	if key == nil {
		panic("fibermw: Value needs a key")
	}
	return httpmw.ContextValue(localKey{key})
}

// localKey is the context key for a value of c.Locals.
type localKey struct{ key any }

// String returns the key's name for warnings and for the admin page. A key that isn't a string is named
// with its type, so that equal values of different types get different names.
func (k localKey) String() string {
	if name, ok := k.key.(string); ok {
		return name
	}
	return fmt.Sprintf("%T(%[1]v)", k.key)
}

// Key counts by the result of f. A request for which f returns "" gets 400. See [Func] for the rules
// that f must follow.
func Key(f func(fiber.Ctx) string) httpmw.Key {
	key := Func(f)
	return httpmw.KeyFunc(func(r *http.Request) (string, error) { return key(r), nil })
}

// Cost adapts f for httpmw.CostBy. See [Func] for the rules that f must follow.
func Cost(f func(fiber.Ctx) (tokens int64, err error)) httpmw.CostFunc {
	mustHaveFunc(f != nil)
	return func(r *http.Request) (int64, error) { return f(mustExchange(r).fiber) }
}

// Func adapts f for httpmw.SkipIf, httpmw.Limits.RuleBy, and wherever else httpmw takes a function of
// the request. f must be safe for concurrent use, and must not write a response or call Next. It may
// read the form or the body. A result of type string is copied, so f may return a string such as
// c.Get(name), whose memory Fiber reuses.
//
// The returned function panics for a request that isn't in a [Middleware].
func Func[T any](f func(fiber.Ctx) T) func(*http.Request) T {
	mustHaveFunc(f != nil)
	return func(r *http.Request) T {
		result := f(mustExchange(r).fiber)
		if text, ok := any(&result).(*string); ok {
			*text = strings.Clone(*text)
		}
		return result
	}
}

// Refused adapts f for the field Refused of httpmw.Responses. f writes the response to a request that
// doesn't reach its handler. The rate limit headers and the status of the refusal are already set.
// The [Middleware] returns the error of f, so the application's error handler can answer too:
//
//	Refused(func(_ fiber.Ctx, why httpmw.Refusal) error { return fiber.NewError(why.Status) })
func Refused(f func(fiber.Ctx, httpmw.Refusal) error) func(http.ResponseWriter, *http.Request, httpmw.Refusal) {
	mustHaveFunc(f != nil)
	return func(w http.ResponseWriter, r *http.Request, why httpmw.Refusal) {
		e := mustExchange(r)
		w.WriteHeader(why.Status) // Fiber sends nothing yet, so f can still change the response
		e.refusalErr = f(e.fiber, why)
	}
}

func mustExchange(r *http.Request) *exchange {
	e := exchangeIn(r.Context())
	if e == nil {
		panic("fibermw: a limit needs the fiber.Ctx, but the request isn't in fibermw.Middleware")
	}
	return e
}

func mustHaveFunc(ok bool) {
	if !ok {
		panic("fibermw: the function is nil")
	}
}
