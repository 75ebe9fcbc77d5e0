package keyfunc

import (
	"fmt"
	"net/http"
	"net/netip"
	"path"
	"reflect"
	"runtime"
	"strconv"
	"strings"

	"github.com/shoal-dev/shoal/internal/catalog"
	"github.com/shoal-dev/shoal/internal/exception"
	"github.com/shoal-dev/shoal/internal/middleware/clientaddr"
)

// KeyFromFunc returns the Key for a user-defined function, or the zero Key if f is nil. Its Source
// is named after f. The admin page can't call f, so an operator enters the result instead.
func KeyFromFunc[R any](f func(R) (string, error)) Key[R] {
	if f == nil {
		return Key[R]{}
	}
	name := path.Base(runtime.FuncForPC(reflect.ValueOf(f).Pointer()).Name())
	return Key[R]{Of: f, Source: singleFieldSource(catalog.FuncPrefix+strings.TrimSuffix(name, "-fm"), ErrNoKey, unchanged)}
}

// FieldKey returns a key function for one field of a request. read extracts the value. clean turns
// that value, or one that an operator typed, into the key. missing is the error for an empty key.
func FieldKey[R any](name string, missing error, read func(R) string, clean func(string) string) Key[R] {
	return Key[R]{
		Of:     func(r R) (string, error) { return requireNonEmpty(clean(read(r)), missing) },
		Source: singleFieldSource(name, missing, clean),
	}
}

// singleFieldSource returns a Source that computes the key from one value typed by an operator.
func singleFieldSource(name string, missing error, clean func(string) string) catalog.Source {
	return catalog.SingleField(name, func(value string) (string, error) { return requireNonEmpty(clean(value), missing) })
}

// VerbatimKey returns a key function that uses the result of read unchanged. missing is the error
// for an empty result.
func VerbatimKey[R any](name string, missing error, read func(R) string) Key[R] {
	return FieldKey(name, missing, read, unchanged)
}

func unchanged(s string) string { return s }

func requireNonEmpty(key string, missing error) (string, error) {
	if key == "" {
		return "", missing
	}
	return key, nil
}

// Header returns a key function for an HTTP header or gRPC metadata, canonicalized by HeaderKey.
func Header[R any](name string, missing error, read func(R) string) Key[R] {
	name = http.CanonicalHeaderKey(name)
	return FieldKey("header "+name, missing, read, func(value string) string { return HeaderKey(name, value) })
}

// Cookie returns a key function that hashes the named cookie. header returns the lines of a
// request's Cookie header.
func Cookie[R any](name string, header func(R) []string) Key[R] {
	read := func(r R) string {
		c, err := (&http.Request{Header: http.Header{"Cookie": header(r)}}).Cookie(name)
		if err != nil {
			return ""
		}
		return c.Value
	}
	return Hashed(FieldKey("cookie "+name, NoKeyError("cookie "+name+" missing"), read, canonicalCookie))
}

// Bearer returns a key function that hashes the bearer token. authorization returns a request's
// Authorization header.
func Bearer[R any](authorization func(R) string) Key[R] {
	read := func(r R) string {
		token := bearerToken(authorization(r))
		if strings.ContainsAny(token, " \t,") {
			return ""
		}
		return token
	}
	return Hashed(FieldKey("bearer token", NoKeyError("bearer token missing"), read, func(value string) string {
		if token := bearerToken(value); token != "" { // an operator pasted the whole header
			value = token
		}
		return stripJWTSignature(value)
	}))
}

// BasicUser returns a key function for the user name of Basic authentication. authorization returns
// a request's Authorization header.
func BasicUser[R any](authorization func(R) string) Key[R] {
	return VerbatimKey("user name", NoKeyError("Basic authentication user name missing"), func(r R) string {
		user, _, _ := (&http.Request{Header: http.Header{"Authorization": {canonicalCredentials(authorization(r))}}}).BasicAuth()
		return user
	})
}

// ContextValue returns a key function for the context value stored under key. The function value
// fetches it from a request.
func ContextValue[R any](key any, value func(R) any) Key[R] {
	name := fmt.Sprintf("context value %T", key)
	if text, _ := textOf(key); text != "" {
		name += " " + text
	}
	missing := fmt.Errorf("%w: %s missing", ErrNoKey, name)
	return Key[R]{Source: singleFieldSource(name, missing, unchanged), Of: func(r R) (string, error) {
		v := value(r)
		text, ok := textOf(v)
		if !ok {
			return "", fmt.Errorf("%w: context value %T is a %T; %w", ErrNoKey, key, v, errKeyType)
		}
		return requireNonEmpty(text, missing)
	}}
}

// CloneValue returns a value that gives the same key as v under [ContextValue], and shares no memory with v.
// Fiber needs that, because it reuses the memory of a request's strings.
func CloneValue(v any) any {
	if text, ok := textOf(v); ok {
		return strings.Clone(text)
	}
	return v // v can't be a key; keep it, so that the error of ContextValue names its type
}

// textOf returns the key for a value; ok is false if the type of the value is not supported.
func textOf(v any) (key string, ok bool) {
	rv := reflect.ValueOf(v)
	if !rv.IsValid() {
		return "", true
	}
	if rv.Kind() == reflect.Pointer && rv.IsNil() {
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

// NoAddressError returns the ErrNoKey for a request in which finder has found no client.
func NoAddressError(finder *clientaddr.Finder, overUnix bool) error {
	return fmt.Errorf("%w: the connection has no IP address; %s", ErrNoKey, finder.RemedyForNoClient(overUnix))
}

// addressField names the client's address in Source.Fields.
const addressField = "address"

// Address returns a key function that calls client for the client's address, and converts the
// address to a key with finder.
func Address[R any](finder *clientaddr.Finder, client func(R) (netip.Addr, error)) Key[R] {
	v4, v6 := finder.PrefixLengths()
	source := catalog.SingleField(addressField, func(text string) (string, error) {
		if text == "" {
			return "", NoKeyError("address missing")
		}
		key, ok := finder.KeyOfText(text)
		if !ok {
			return "", fmt.Errorf("%s: %q is not an IP address such as 203.0.113.7 or 2001:db8::7", addressField, text)
		}
		return key, nil
	})
	source.Text = fmt.Sprintf("%s/%d/%d", addressField, v4, v6)
	canProduce := func(key string) bool {
		network := exception.Network(key)
		if network.Addr().Is4() {
			return network.Bits() <= v4
		}
		return network.IsValid() && network.Bits() <= v6
	}
	return Key[R]{Source: source, canProduce: canProduce, Of: func(r R) (string, error) {
		address, err := client(r)
		if err != nil {
			return "", err
		}
		return finder.Key(address), nil
	}}
}

// Const gives every request the same key. Source.Text omits the key, so all constants look like one key
// function, and middleware.Service.Register doesn't warn if a rule is used with several. Two different
// constants can't share a bucket by accident.
func Const[R any](key string) Key[R] { return SharedByAll(constant[R]("constant", key, nil)) }

// Exempt exempts every request.
func Exempt[R any]() Key[R] { return constant[R]("exempt", "", ErrExempt) }

func constant[R any](text, key string, err error) Key[R] {
	return Key[R]{
		Of:     func(R) (string, error) { return key, err },
		Source: catalog.Source{Text: text, Key: func(catalog.Values) (string, error) { return key, err }},
	}
}

// combineSources returns a Source described as "name(a, b, ...)", whose Key the caller must set. It
// also returns the Of and Source.Key functions of each key.
func combineSources[R any](name string, keys []Key[R]) (source catalog.Source, ofRequest []func(R) (string, error), ofValues []func(catalog.Values) (string, error)) {
	var texts []string
	for _, k := range keys {
		texts = append(texts, k.Source.Text)
		source.Fields = append(source.Fields, k.Source.Fields...)
		source.Identifiers = append(source.Identifiers, k.Source.Identifiers...)
		ofRequest, ofValues = append(ofRequest, k.Of), append(ofValues, k.Source.Key)
	}
	source.Text = name + "(" + strings.Join(texts, ", ") + ")"
	return source, ofRequest, ofValues
}
