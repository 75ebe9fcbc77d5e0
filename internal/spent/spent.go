// Package spent names the second bucket in which the middlewares count the final costs of a key.
// internal/middleware/queue.go explains its use.
package spent

import "strings"

// reserved begins the keys of ledgers, and escaped keys. The next byte tells the two apart.
const reserved = "\x00ledger\x00"

// Key returns the key of the ledger for a key.
func Key(key string) string { return reserved + "of " + key }

// Holder reverses Key. A ledger has the overrides and exceptions of its holder.
func Holder(key string) (holder string, isSpentKey bool) {
	return strings.CutPrefix(key, reserved+"of ")
}

// Escape returns a client's key in a form that names no ledger. Different keys have different
// results, and only keys with the reserved prefix change.
func Escape(key string) string {
	if strings.HasPrefix(key, reserved) {
		return reserved + key
	}
	return key
}
