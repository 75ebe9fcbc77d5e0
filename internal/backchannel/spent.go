package backchannel

import "strings"

// A spent bucket is a second bucket of a key, in which the middlewares count only its final costs.
// internal/middleware/queue.go explains its use.

// reservedPrefix begins both the keys of spent buckets and escaped client keys. The next byte
// distinguishes the two. The prefix is hashed into digests, so it must not change.
const reservedPrefix = "\x00ledger\x00"

// SpentKey returns the key of the spent bucket that belongs to a client's key.
func SpentKey(key string) string { return reservedPrefix + "of " + key }

// UnrankedKey returns the key for a record that Shoal keeps in a bucket, under a rule of its own. It
// has the form of a spent bucket's key, because top keys omit those.
func UnrankedKey(record string) string { return SpentKey(record) }

// ClientKey returns the client's key from which SpentKey derived key. The overrides and exceptions of
// the client's key also apply to its spent bucket.
func ClientKey(key string) (clientKey string, isSpentKey bool) {
	return strings.CutPrefix(key, reservedPrefix+"of ")
}

// EscapeKey returns a client's key in a form that can't collide with the key of a spent bucket.
// Different keys have different results, and only keys with the reserved prefix change.
func EscapeKey(key string) string {
	if strings.HasPrefix(key, reservedPrefix) {
		return reservedPrefix + key
	}
	return key
}
