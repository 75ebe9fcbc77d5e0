package cluster

import (
	"fmt"
	"regexp"
)

const (
	minSecretBytes = 16
	// minDifferentBytes is the number of distinct bytes that a secret needs. Even among secrets of
	// random digits, only 1 in 10,000 has fewer.
	minDifferentBytes = 5
)

// checkSecret returns an error if a secret is too short or easy to guess.
func checkSecret(secret []byte) error {
	const remedy = "use at least 16 random bytes, for example from openssl rand -hex 32"
	if len(secret) < minSecretBytes {
		return fmt.Errorf("has %d bytes; %s", len(secret), remedy)
	}
	if regexp.MustCompile(`(?i)(^|[^a-z])(change|replace).?(me|this|with)([^a-z]|$)|^\$(\{\w+\}|\(\w+\)|[a-z_]+)$|openssl rand|^/(run|etc|var|mnt)/`).Match(secret) {
		return fmt.Errorf("is a placeholder, a command, or the name of a variable or a file; %s", remedy)
	}
	// Ignore words from examples and templates, such as changeme, when counting distinct bytes.
	words := regexp.MustCompile(`(?i)change|replace|insert|with|your|this|here|please|super|secret|password|example|placeholder|default|256-bit|me|my`)
	different := map[byte]bool{}
	for _, b := range words.ReplaceAll(secret, nil) {
		different[b] = true
	}
	if len(different) < minDifferentBytes {
		return fmt.Errorf("is easy to guess; %s", remedy)
	}
	return nil
}

// minSequenceLength is the length at which an ascending sequence such as 12345678 makes a secret
// suspicious. Fewer than 1 in a million random secrets contain one.
const minSequenceLength = 8

// looksHandwritten reports whether a secret seems chosen by a person: it contains a word such as
// "password", or an ascending sequence.
func looksHandwritten(secret []byte) bool {
	for i, run := 1, 1; i < len(secret); i++ {
		if secret[i] == secret[i-1]+1 {
			run++
		} else {
			run = 1
		}
		if run == minSequenceLength {
			return true
		}
	}
	return regexp.MustCompile(`(?i)secret|password|example|qwerty`).Match(secret)
}
