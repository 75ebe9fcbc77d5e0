package grpcmw

import (
	"context"
	"strings"

	"google.golang.org/grpc/metadata"

	"github.com/shoal-dev/shoal/internal/middleware"
)

var (
	// ErrNoKey: the call does not identify its client. The key functions of this package
	// return errors that wrap ErrNoKey. These errors name the missing part, and never quote the call.
	ErrNoKey = middleware.ErrNoKey

	// ErrExempt: the call is not limited. The handler is called, nothing is charged, and no metadata
	// is set. A KeyFunc or CostFunc may return ErrExempt; see [Exempt].
	ErrExempt = middleware.ErrExempt
)

// Metadata counts by a value in the metadata of the call, for example the id of a user. An earlier
// interceptor must have checked the value: a client that invents values gets a new bucket for each
// value. A call with several values has no key, because the check may have read another value. For
// credentials, such as API keys, see [Hashed]. Metadata panics if name is empty.
func Metadata(name string) KeyFunc {
	if name == "" {
		panic("grpcmw: Metadata needs a name")
	}
	name = strings.ToLower(name)
	missing := middleware.Missing("metadata " + name + " missing, empty or given more than once")
	return func(c *Call) (string, error) {
		if v := metadata.ValueFromIncomingContext(c, name); len(v) == 1 && v[0] != "" {
			return middleware.FieldKey(name, v[0]), nil
		}
		return "", missing
	}
}

// Method counts by the full name of the method, and all clients together. All(Method(), ClientIP())
// gives each client a bucket for each method.
func Method() KeyFunc {
	return func(c *Call) (string, error) { return c.Method, nil }
}

// Const gives every call the same key, so that all calls share one bucket: "at most 1000/second in
// total". Const panics if key is empty.
func Const(key string) KeyFunc {
	if key == "" {
		panic("grpcmw: Const needs a key")
	}
	return func(*Call) (string, error) { return key, nil }
}

// All combines keys: All(Method(), ClientIP()) gives each client a bucket for each method. Two calls
// have the same key only if every function returns the same key for both. The functions are called in
// their order. The first error is the error of All, including [ErrExempt].
//
// A combined key is a text such as "/shop.Orders/List|203.0.113.7", with "\" before each "|" and "\"
// inside a part. Keys of more than 256 bytes are replaced by a digest. All panics without a function
// or if a function is nil.
func All(keys ...KeyFunc) KeyFunc { return middleware.All(middleware.MustKeys("grpcmw: All", keys...)) }

// FirstOf uses the first function that has a key for the call. So there are several ways to treat calls
// without a user:
//
//	FirstOf(Metadata("x-user"), ClientIP()) // count by address
//	FirstOf(Metadata("x-user"), Const("?")) // share one bucket
//	FirstOf(Metadata("x-user"), Exempt())   // no limit
//	Metadata("x-user")                      // refuse the call
//
// After an error FirstOf calls the next function, except after [ErrExempt]. If no function has a key,
// FirstOf returns the last error.
//
// FirstOf logs a function once if its error is not [ErrNoKey], or if its first 1000 calls have no
// key. See [Log].
//
// The key begins with the place of the function, as in "1:203.0.113.7". So a client that writes an
// address into the metadata x-user doesn't reach the bucket of that address. Keys of more than 256
// bytes are replaced by a digest. FirstOf panics without a function or if a function is nil.
func FirstOf(keys ...KeyFunc) KeyFunc {
	return middleware.FirstOf(middleware.MustKeys("grpcmw: FirstOf", keys...), func(c *Call) context.Context { return c })
}

// Exempt exempts every call from the limit, by the error [ErrExempt]. Exempt is for the end of
// [FirstOf].
func Exempt() KeyFunc {
	return func(*Call) (string, error) { return "", ErrExempt }
}

// Hashed counts by a digest of the key: the first 128 bits of SHA-256, in hexadecimal. Use Hashed for
// credentials, because operators can list the keys that were denied. A digest doesn't hide a key that
// can be guessed, such as a name. Hashed panics if key is nil.
//
// Each spelling of a credential has its own digest, and so its own bucket. Therefore
// [Metadata] leaves out the signature of a JWT, and the scheme Bearer.
// Other credentials have several spellings if the service decodes them before the check, for example
// from base64 or hexadecimal. Count by the verified user then.
func Hashed(key KeyFunc) KeyFunc {
	return middleware.Hashed(middleware.MustKeys("grpcmw: Hashed", key)[0])
}
