package yamltext

import (
	"bytes"
	"fmt"
	"iter"
	"regexp"
	"unicode"
	"unicode/utf8"
)

// Lines yields the lines of a file with their numbers, which count from 1, and without a byte order mark.
func Lines(data []byte) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		number := 0
		for line := range bytes.Lines(bytes.TrimPrefix(data, []byte("\uFEFF"))) {
			number++
			if !yield(number, string(line)) {
				return
			}
		}
	}
}

var (
	fence     = regexp.MustCompile("^ *(```|~~~)")
	tabIndent = regexp.MustCompile(`^[ -]*\t`) // YAML counts the dash of a list item as indentation
)

// Typo describes a mistake that an editor doesn't show, or that comes with pasted text. The
// description completes a sentence that begins with "line 3". It is "" if the line has no such mistake.
func Typo(line string) string {
	for _, r := range line {
		if isInvisible(r) {
			return fmt.Sprintf("has the invisible character %U; use a plain space", r)
		}
	}
	switch {
	case fence.MatchString(line):
		return "is a Markdown fence; remove it"
	case tabIndent.MatchString(line):
		return "is indented with a tab; use spaces"
	}
	return ""
}

// AsSeen maps a character to what a reader sees: a plain space for any space, and -1 for a formatting
// character such as U+200B. It suits strings.Map, which drops a character that is mapped to -1.
func AsSeen(r rune) rune {
	switch {
	case unicode.IsSpace(r):
		return ' '
	case unicode.Is(unicode.Cf, r):
		return -1
	}
	return r
}

// isInvisible reports whether r looks like white space or like nothing, but is text to YAML.
func isInvisible(r rune) bool { return r > unicode.MaxASCII && AsSeen(r) != r }

// InvisibleEdge returns the first or last character of a name if it is invisible, such as the
// non-breaking space that a copy from a web page brings along. YAML drops only plain spaces and tabs.
func InvisibleEdge(name string) (r rune, found bool) {
	first, _ := utf8.DecodeRuneInString(name)
	last, _ := utf8.DecodeLastRuneInString(name)
	for _, r := range []rune{first, last} {
		if isInvisible(r) {
			return r, true
		}
	}
	return 0, false
}
