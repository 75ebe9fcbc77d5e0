// Package bounded limits what a stranger can make a server keep: connections, the time for a
// request, and text in logs and errors. docs/internals/threats.md lists the bounds.
package bounded

import "strings"

// MaxText is the largest length of a result of Text in bytes.
const MaxText = 1000

// Text returns s, or its start with "..." if s is too long for a log or an error.
func Text(s string) string {
	const mark = "..."
	if len(s) <= MaxText {
		return s
	}
	return strings.ToValidUTF8(s[:MaxText-len(mark)], "") + mark
}
