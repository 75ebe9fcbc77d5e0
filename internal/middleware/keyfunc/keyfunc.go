// Package keyfunc builds the key functions of httpmw and grpcmw, and gives all spellings of a
// credential one key. R is the type of a request.
//
//	key := keyfunc.Hashed(keyfunc.Header("X-API-Key", missing, read))
//	text, err := key.Compute(r)
//
// Each function also describes itself, so that the admin page can compute a key from what an operator types.
// A function must return the same keys in every release, because a changed key would lose its stored counts.
package keyfunc

import (
	"fmt"
	"slices"

	"github.com/shoal-dev/shoal/internal/catalog"
)

// Key is a key function with its description.
type Key[R any] struct {
	Of     func(R) (string, error)
	Source catalog.Source

	canProduce    func(exceptionKey string) bool // nil if any key is possible
	isSharedByAll bool
}

// Compute calls k.Of, and returns an error for an empty key.
func (k *Key[R]) Compute(r R) (string, error) { return keyOf(k.Of, r) }

// CanProduce reports whether k can return a key that an exception for exceptionKey would match. If that is
// unknown, it returns true.
func (k *Key[R]) CanProduce(exceptionKey string) bool {
	return k.canProduce == nil || k.canProduce(exceptionKey)
}

// IsSharedByAll reports whether k says nothing about the client, so that all clients share its buckets.
func (k *Key[R]) IsSharedByAll() bool { return k.isSharedByAll }

// SharedByAll marks a key that says nothing about the client, such as the route.
func SharedByAll[R any](key Key[R]) Key[R] {
	key.isSharedByAll, key.Source.Identifiers = true, nil
	return key
}

// areSharedByAll reports whether all of keys are shared by all clients. A key that combines them is then
// shared too.
func areSharedByAll[R any](keys ...Key[R]) bool {
	return !slices.ContainsFunc(keys, func(k Key[R]) bool { return !k.isSharedByAll })
}

// keyOf calls key, and returns an error for an empty key.
func keyOf[R any](key func(R) (string, error), r R) (string, error) {
	text, err := key(r)
	if err != nil {
		return "", err
	}
	return requireNonEmpty(text, errEmptyKey)
}

// MustKeys converts keys with describe, and panics if the list is empty or contains a nil key
// function. function names the caller in the panic message.
func MustKeys[K, R any](function string, describe func(K) Key[R], keys []K) []Key[R] {
	if len(keys) == 0 {
		panic(function + " needs a key function")
	}
	described := make([]Key[R], len(keys))
	for i, key := range keys {
		described[i] = describe(key)
		if described[i].Of == nil {
			panic(fmt.Sprintf("%s: key function %d is nil", function, i))
		}
	}
	return described
}
