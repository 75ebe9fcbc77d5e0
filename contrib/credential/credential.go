// Package credential holds the token of package httpapi and the password of package admin, so that
// they never appear in logs or errors.
//
//	Token: credential.New(os.Getenv("LIMITS_TOKEN")),
//
// Generate each secret with openssl rand -hex 32. [Secret.Check] rejects those that are short or
// easy to guess. docs/security.md in the repository explains why.
package credential

import (
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"regexp"
	"strings"
)

// Secret is a string that fmt, log/slog and encoding/json can't print, even in an unexported field.
// The zero value holds no secret. A Secret is safe for concurrent use.
type Secret struct {
	text *string // a pointer, because fmt prints only the address of a pointer in a struct
}

// New returns a Secret, or the zero value if text is empty. It ignores white space around the text,
// such as the trailing newline of a file.
func New(text string) Secret {
	text = strings.TrimSpace(text)
	if text == "" {
		return Secret{}
	}
	return Secret{&text}
}

// IsZero reports whether the Secret is empty.
func (s Secret) IsZero() bool { return s.text == nil }

// Reveal returns the secret as plain text.
func (s Secret) Reveal() string {
	if s.IsZero() {
		return ""
	}
	return *s.text
}

// Matches reports whether given is the secret. Its running time reveals nothing about the secret's
// characters. Nothing matches the zero value.
func (s Secret) Matches(given string) bool {
	got, want := sha256.Sum256([]byte(given)), sha256.Sum256([]byte(s.Reveal()))
	return subtle.ConstantTimeCompare(got[:], want[:]) == 1 && !s.IsZero()
}

const (
	minLength = 32 // 128 bits in hexadecimal digits
	// minDistinctDeltas is the minimum number of distinct differences between adjacent characters.
	// Patterns such as abcdabcd or 0123456789 have few; random strings have many, even if they are
	// all digits.
	minDistinctDeltas = 8
)

// placeholder matches words typical of configuration templates, and unexpanded commands, variables
// and file paths. The words are long enough that only about one in a million random secrets
// contains one.
var placeholder = regexp.MustCompile(`(?i)change.?me|replace|insert|example|placeholder|secret|password|token|openssl|random|` +
	`^\$[{(]?\w+[})]?$|^<[\w-]+>$|^/(run|etc|var|mnt)/`)

// Check returns an error if the secret has fewer than 32 characters, contains anything but visible
// ASCII, is a placeholder, or follows a pattern. The error suggests a fix and includes no part of
// the secret.
func (s Secret) Check() error {
	const remedy = "generate one with openssl rand -hex 32"
	switch text := s.Reveal(); {
	case len(text) < minLength:
		return fmt.Errorf("has %d characters, but needs at least %d; %s", len(text), minLength, remedy)
	case placeholder.MatchString(text):
		return fmt.Errorf("is a placeholder, a command, or the name of a variable or a file; %s", remedy)
	case strings.ContainsFunc(text, func(c rune) bool { return c <= ' ' || c > '~' }):
		return fmt.Errorf("has a space, or a character that isn't visible ASCII; %s", remedy)
	case countDistinctDeltas(text) < minDistinctDeltas:
		return fmt.Errorf("follows a pattern that is easy to guess; %s", remedy)
	}
	return nil
}

func countDistinctDeltas(text string) int {
	steps := map[byte]bool{}
	for i := 1; i < len(text); i++ {
		steps[text[i]-text[i-1]] = true
	}
	return len(steps)
}
