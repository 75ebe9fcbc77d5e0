// Package spent derives the key of a spent bucket: a second bucket in which the middlewares count
// only the final costs of a key. internal/middleware/queue.go explains its use.
package spent

import "strings"

// reservedPrefix begins both the keys of spent buckets and escaped client keys. The next byte
// distinguishes the two. The prefix is hashed into digests, so it must not change.
const reservedPrefix = "\x00ledger\x00"

// Key returns the key of the spent bucket that belongs to a client's key.
func Key(key string) string { return reservedPrefix + "of " + key }

// UnrankedKey returns the key for a record that Shoal keeps in a bucket, under a rule of its own. It
// has the form of a spent bucket's key, because top keys omit those.
func UnrankedKey(record string) string { return Key(record) }

// ClientKey returns the client's key from which Key derived key. The overrides and exceptions of
// the client's key also apply to its spent bucket.
func ClientKey(key string) (clientKey string, isSpentKey bool) {
	return strings.CutPrefix(key, reservedPrefix+"of ")
}

// Escape returns a client's key in a form that can't collide with the key of a spent bucket.
// Different keys have different results, and only keys with the reserved prefix change.
func Escape(key string) string {
	if strings.HasPrefix(key, reservedPrefix) {
		return reservedPrefix + key
	}
	return key
}
