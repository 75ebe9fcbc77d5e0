// Package bounded limits the resources that an untrusted client can tie up in a server:
// connections, the time for a request, and text in logs and errors. docs/internals/threats.md lists
// the bounds.
package bounded

import "strings"

// MaxText is the maximum length of a string returned by Text, in bytes.
const MaxText = 1000

// Text truncates s to MaxText bytes for a log or an error. A truncated string ends in "...".
func Text(s string) string {
	const mark = "..."
	if len(s) <= MaxText {
		return s
	}
	return strings.ToValidUTF8(s[:MaxText-len(mark)], "") + mark
}
