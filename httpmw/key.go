package httpmw

import (
	"fmt"
	"net/http"
	"reflect"
	"strconv"
	"strings"

	"github.com/shoal-dev/shoal/internal/middleware"
)

var (
	// ErrNoKey: the request does not identify its client. The key functions of this
	// package return errors that wrap ErrNoKey. These errors name the missing part, and never
	// quote the request. The refusal names a missing header, cookie or credential; the text of
	// other errors is only in the log.
	ErrNoKey = middleware.ErrNoKey

	// ErrExempt: the request is not limited. The handler is called, nothing is charged, and no
	// header is set. A KeyFunc or CostFunc may return ErrExempt; see [Exempt].
	ErrExempt = middleware.ErrExempt
)

// Header counts by the value of a header, for example the id of a user. An outer layer must have
// checked the value: a client that invents values gets a new bucket for each value. Spaces around
// the value are ignored; upper and lower case are different. If a request has several such lines,
// the first line counts, as for http.Header.Get.
//
// For credentials, such as API keys, see [Hashed]. net/http keeps the host outside of the headers,
// so "Host" never has a value. Header panics if name is not a valid header name.
func Header(name string) KeyFunc {
	mustToken("Header", name)
	name = http.CanonicalHeaderKey(name)
	missing := middleware.Missing("header " + name + " missing")
	return func(r *http.Request) (string, error) {
		return orMissing(middleware.FieldKey(name, trim(r.Header.Get(name))), missing)
	}
}

// Cookie counts by a digest of a cookie's value, because the value is often the credential of a
// session; see [Hashed]. Quotes around the value are ignored. If a request has several cookies with
// the name, the first cookie counts. A client can invent a value, so put the limit behind the layer
// that checks the session. Cookie panics if name is not a valid cookie name.
func Cookie(name string) KeyFunc {
	mustToken("Cookie", name)
	missing := middleware.Missing("cookie " + name + " missing")
	return Hashed(func(r *http.Request) (string, error) {
		c, err := r.Cookie(name)
		if err != nil {
			return "", missing
		}
		return orMissing(middleware.WithoutSignature(c.Value), missing)
	})
}

// Bearer counts by a digest of the bearer token (RFC 6750, section 2.1) in the header
// Authorization; see [Hashed]. Bearer doesn't check the token, so put the limit behind the layer
// that does.
//
// The signature of a JWT doesn't count, because a client can write a valid signature in several
// ways. A client with many valid tokens has a bucket for each token. To count users, let the layer
// that checks the token put the subject into the context, and use [ContextValue].
func Bearer() KeyFunc {
	missing := middleware.Missing("bearer token missing")
	return Hashed(func(r *http.Request) (string, error) {
		scheme, token, _ := strings.Cut(trim(r.Header.Get("Authorization")), " ")
		token = trim(token)
		if !strings.EqualFold(scheme, "Bearer") || strings.ContainsAny(token, " \t,") {
			return "", missing
		}
		return orMissing(middleware.WithoutSignature(token), missing)
	})
}

// BasicUser counts by the user name of Basic authentication (RFC 7617). BasicUser doesn't check the
// password, so put the limit behind the layer that does: otherwise every client can use up the
// tokens of any user.
func BasicUser() KeyFunc {
	missing := middleware.Missing("user name of Basic authentication missing")
	return func(r *http.Request) (string, error) {
		user, _, _ := r.BasicAuth()
		return orMissing(user, missing)
	}
}

// PathValue counts by the decoded value of a wildcard in the matched pattern, such as "tenant" in
// "/tenants/{tenant}/". The mux sets the value, so the limit must be around the handler inside the
// mux. Around the mux, no request has a key. PathValue panics if name is empty.
func PathValue(name string) KeyFunc {
	if name == "" {
		panic("httpmw: PathValue needs the name of a wildcard")
	}
	missing := fmt.Errorf("%w: path value %s missing; limit the handler inside the mux, and name a wildcard of its pattern", ErrNoKey, name)
	return func(r *http.Request) (string, error) { return orMissing(r.PathValue(name), missing) }
}

// Route counts by the matched pattern, such as "GET /users/{id}". The path is not part of the key,
// because a client can invent paths. The mux sets the pattern, so the limit must be around the
// handler inside the mux.
func Route() KeyFunc {
	missing := fmt.Errorf("%w: no pattern; limit the handler inside the mux", ErrNoKey)
	return func(r *http.Request) (string, error) { return orMissing(r.Pattern, missing) }
}

// Method counts by the request's method. HEAD counts as GET, as in the patterns of a mux. All
// methods outside of RFC 9110, except PATCH, count as one method, because a client can invent
// methods.
func Method() KeyFunc {
	return func(r *http.Request) (string, error) {
		switch r.Method {
		case "", http.MethodGet, http.MethodHead:
			return http.MethodGet, nil
		case http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete,
			http.MethodConnect, http.MethodOptions, http.MethodTrace:
			return r.Method, nil
		}
		return "other", nil
	}
}

// ContextValue counts by a value that an outer middleware has put into the request's context under
// key: a user, a tenant, a plan. The value must be a string, an integer or a fmt.Stringer. A
// request with an empty or other value has no key. ContextValue panics if key is nil.
func ContextValue(key any) KeyFunc {
	if key == nil {
		panic("httpmw: ContextValue needs a key")
	}
	missing := fmt.Errorf("%w: context value %T missing", ErrNoKey, key)
	return func(r *http.Request) (string, error) {
		v := r.Context().Value(key)
		text, ok := textOf(v)
		if !ok {
			return "", fmt.Errorf("%w: context value %T is a %T; use a string, an integer or a fmt.Stringer", middleware.ErrKeyType, key, v)
		}
		return orMissing(text, missing)
	}
}

// Const gives every request the same key, so that all requests share one bucket: "at most
// 1000/second in total". Const panics if key is empty.
func Const(key string) KeyFunc {
	if key == "" {
		panic("httpmw: Const needs a key")
	}
	return func(*http.Request) (string, error) { return key, nil }
}

// orMissing returns the key, or the error missing if the key is empty.
func orMissing(key string, missing error) (string, error) {
	if key == "" {
		return "", missing
	}
	return key, nil
}

// textOf returns the key for a value; ok is false if the type of the value is not supported.
func textOf(v any) (key string, ok bool) {
	rv := reflect.ValueOf(v)
	if !rv.IsValid() || rv.Kind() == reflect.Pointer && rv.IsNil() {
		return "", true
	}
	if s, ok := v.(fmt.Stringer); ok {
		return s.String(), true
	}
	switch {
	case rv.Kind() == reflect.String:
		return rv.String(), true
	case rv.CanInt():
		return strconv.FormatInt(rv.Int(), 10), true
	case rv.CanUint():
		return strconv.FormatUint(rv.Uint(), 10), true
	}
	return "", false
}

// mustToken panics if name is not a token (RFC 9110, section 5.6.2), as the names of headers and
// cookies must be.
func mustToken(function, name string) {
	if !isToken(name) {
		panic(fmt.Sprintf("httpmw: %s needs a name of letters, digits and %s, not %q", function, tokenMarks, name))
	}
}

const tokenMarks = "!#$%&'*+-.^_`|~"

func isToken(s string) bool {
	for _, c := range []byte(s) {
		if !('a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || strings.IndexByte(tokenMarks, c) >= 0) {
			return false
		}
	}
	return s != ""
}

// trim removes the white space that RFC 9110 allows around a value or an element of a list.
func trim(s string) string { return strings.Trim(s, " \t") }
