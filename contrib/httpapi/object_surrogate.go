package httpapi

import (
	"strconv"
	"unicode"
	"unicode/utf16"
)

// escapeLen is the length of the escape of one UTF-16 code unit in JSON.
const escapeLen = len(`\ud83d`)

// findLoneSurrogate returns the first escape in valid JSON that is only half of a UTF-16 surrogate pair,
// or nil. Package json decodes every such escape as U+FFFD, so the keys "\ud83d" and "\ud83e" would share
// a bucket.
func findLoneSurrogate(text []byte) []byte {
	for i := 0; i < len(text); i++ {
		if text[i] != '\\' {
			continue
		}
		first := escapedCodeUnit(text[i:])
		if !utf16.IsSurrogate(first) {
			i++ // the escaped character may be a backslash, which begins no escape
			continue
		}
		second := escapedCodeUnit(text[i+escapeLen:])
		if utf16.DecodeRune(first, second) == unicode.ReplacementChar {
			return text[i : i+escapeLen]
		}
		i += 2*escapeLen - 1
	}
	return nil
}

// escapedCodeUnit returns the value of the \u escape at the start of text, or 0 if there is no such
// escape. text is the rest of a valid JSON text, from a place within a string.
func escapedCodeUnit(text []byte) rune {
	if text[0] != '\\' || text[1] != 'u' {
		return 0
	}
	n, _ := strconv.ParseUint(string(text[2:escapeLen]), 16, 16)
	return rune(n)
}
