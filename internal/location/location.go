// Package location tells whether the location of the snapshots, as in SHOAL_SNAPSHOTS, is a directory. If a
// database's connection string were mistaken for a path, the snapshots would go into a new directory instead
// of the database, and that directory's name would show the password.
package location

import (
	"regexp"
	"strings"
)

// IsDirectory reports whether text is a path, rather than a URL, a connection string, a secret in
// JSON or an unexpanded $(VARIABLE). Those are recognized by characters such as : = @ $ and quotes. A path
// may have such characters too if it begins with a slash, a backslash, "./" or "../", optionally after a
// Windows drive, and doesn't seem to contain a password. The result is the
// same on all platforms.
func IsDirectory(text string) bool {
	if strings.Contains(text, "://") || hasPassword(text) {
		return false
	}
	path := regexp.MustCompile(`^[A-Za-z]:`).ReplaceAllString(text, "")
	isExplicit := regexp.MustCompile(`^\.{0,2}[/\\]`).MatchString(path)
	return isExplicit || !strings.ContainsAny(path, `:=@$"'`)
}

// hasPassword reports whether text has a parameter such as password=a, or credentials such as ann:a@db.
// Their punctuation may be percent-encoded.
func hasPassword(text string) bool {
	return regexp.MustCompile(`(?i)(password|pwd)\s*(=|%3d)|(:|%3a)[^/\\]*(@|%40)`).MatchString(text)
}
