package backchannel

import "strings"

// A spent bucket is a second bucket of a key. Under OnlyStatus, the middlewares count in it only the final
// costs of requests, without the advance charges. internal/middleware/queue.go explains its use.

// reservedPrefix begins both the keys of spent buckets and escaped client keys. After the prefix, the former
// go on with "of ", and the latter with the prefix again. The prefix must not change, because replicas and
// snapshots find these buckets by the hashes of their keys.
const reservedPrefix = "\x00ledger\x00"

// SpentKey returns the key of the spent bucket that belongs to a client's key.
func SpentKey(key string) string { return reservedPrefix + "of " + key }

// UnrankedKey returns the key for a record that Shoal keeps in a bucket, under a rule of its own. The key has
// the form of a spent bucket's key, because the node's list of top keys omits such keys, and a record must
// not appear there.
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
