// Package yamltext examines the text of a YAML file without parsing it. It bounds the memory that
// parsing will take, and finds typing mistakes that the errors of the YAML library don't name. Rules
// files and Envoy's configuration share it.
package yamltext

import (
	"bytes"
	"fmt"
	"strings"
)

// MaxSize is the maximum size of a file in bytes, with separatorSize added for each separator.
const MaxSize = 16 << 20

// separatorSize is the number of bytes that a line break or a punctuation mark adds to the size of a file.
//
// The length of a text says little about the memory that parsing it takes. The YAML library builds the whole
// document before anything is validated, and needs about 1 kB for each element of {a,a,a}, which has only 2
// bytes of text. Counting separators (see the constant separators) bounds the number of elements, because
// every element begins with a separator or follows one. So does each limit of a rule, and each level of a
// rule's name for Envoy. With 224 bytes for each separator, no file takes much more than five times MaxSize
// to parse.
const separatorSize = 224

// CheckSize returns an error if a file is larger than MaxSize. The error names no remedy, because that
// depends on the kind of file.
func CheckSize(data []byte) error {
	if int64(len(data))+countSeparators(data)*separatorSize > MaxSize {
		return fmt.Errorf("the file is over %d MiB, with %d bytes of memory for each line break and punctuation mark", MaxSize>>20, separatorSize)
	}
	return nil
}

// separators holds the separators besides the line break: the indicators of YAML, the dot of its document
// marker, and the ; and / of rules.
const separators = "-?:,[]{}#&*!|>'\"%.;/"

// countSeparators counts the separators in data, except those in the text of a comment.
func countSeparators(data []byte) (n int64) {
	for line := range bytes.FieldsFuncSeq(data, func(r rune) bool { return r == '\n' || r == '\r' }) {
		n += countInLine(withoutCommentText(line))
	}
	return n + int64(bytes.Count(data, []byte("\n")))
}

// withoutCommentText returns a line up to and including the # that begins its comment. After a quote, a #
// may be part of a string, so such a line stays whole.
func withoutCommentText(line []byte) []byte {
	i := bytes.IndexAny(line, `#"'`)
	if i < 0 || line[i] != '#' {
		return line
	}
	if isInWord := i > 0 && line[i-1] != ' '; isInWord {
		return line
	}
	return line[:i+1]
}

// countInLine counts the separators in a line. It skips a dash or a dot after a letter or a digit, as in a
// UUID or an IP address, because there it only continues a word.
func countInLine(line []byte) (n int64) {
	isInWord := false
	for _, c := range line {
		continuesWord := isInWord && (c == '-' || c == '.')
		isInWord = isAlphanumeric(c)
		if isInWord || continuesWord {
			continue
		}
		if strings.IndexByte(separators, c) >= 0 {
			n++
		}
	}
	return n
}

func isAlphanumeric(c byte) bool {
	return '0' <= c && c <= '9' || 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z'
}
