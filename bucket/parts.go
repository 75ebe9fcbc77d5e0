package bucket

import "iter"

// part is a limit or a setting in a longer text.
type part struct {
	text   string
	number int // from 1
	offset int // in bytes
	// splitsNumber is set if the separator before or after the part is a comma between digits. That is
	// valid in "5/second burst 10,100/hour", and a mistake in "1,000/day".
	splitsNumber bool
}

// splitParts splits s at each comma, semicolon and bar that is outside double quotes.
func splitParts(s string) iter.Seq[part] {
	return func(yield func(part) bool) {
		for number, start := 1, 0; start <= len(s); number++ {
			end := start + partLen(s[start:])
			splitsNumber := isCommaInNumber(s, start-1) || isCommaInNumber(s, end)
			if !yield(part{s[start:end], number, start, splitsNumber}) {
				return
			}
			start = end + 1
		}
	}
}

// partLen returns the length of the first part of s.
func partLen(s string) int {
	quoted := false
	for i := 0; i < len(s); i++ {
		switch c := s[i]; {
		case c == '"':
			quoted = !quoted
		case c == '\\' && quoted:
			i++
		case (c == ',' || c == ';' || c == '|') && !quoted:
			return i
		}
	}
	return len(s)
}

func isCommaInNumber(s string, i int) bool {
	return 0 < i && i+1 < len(s) && s[i] == ',' && isDigit(rune(s[i-1])) && isDigit(rune(s[i+1]))
}

func isDigit(r rune) bool { return '0' <= r && r <= '9' }
