package httpapi

import (
	"bytes"
	"encoding/json"
	"fmt"
	"iter"
)

// This file splits JSON that json.Valid has accepted. Decoding the JSON into a map would take longer
// than the rate limit decision itself, and would silently keep the last of two fields with one name.

// maxFields is the maximum number of fields in an object. It bounds the search for a repeated field, whose
// time is quadratic. A valid call has far fewer fields.
const maxFields = 100

// splitObject returns the fields of a valid JSON object. They share the memory of text.
func splitObject(text []byte) (jsonObject, error) {
	o := make(jsonObject, 0, 4)
	var name []byte
	for item := range items(text) {
		if name == nil {
			name = unquote(item)
			continue
		}
		if o.value(string(name)) != nil {
			return nil, badRequest(fmt.Sprintf("%.50s", name), "appears twice; remove one")
		}
		if len(o) == maxFields {
			return nil, badRequest("body", "has over %d fields; send only those of the call", maxFields)
		}
		o, name = append(o, jsonField{name, item}), nil
	}
	return o, nil
}

// items yields the elements of a valid JSON list, or the names and values of a valid object in turn.
func items(text []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		start, depth := 1, 0
		for i := 1; i < len(text)-1; i++ {
			switch text[i] {
			case '"':
				i = closingQuote(text, i)
			case '{', '[':
				depth++
			case '}', ']':
				depth--
			case ',', ':':
				if depth > 0 {
					continue
				}
				if !yield(bytes.TrimSpace(text[start:i])) {
					return
				}
				start = i + 1
			}
		}
		if last := bytes.TrimSpace(text[start : len(text)-1]); len(last) > 0 {
			yield(last)
		}
	}
}

// closingQuote returns the index of the quote that ends the string which begins at i.
func closingQuote(text []byte, i int) int {
	for i++; text[i] != '"'; i++ {
		if text[i] == '\\' {
			i++
		}
	}
	return i
}

// unquote returns the content of a valid JSON string. The result is never nil, even for "", because
// splitObject uses nil to mean that a name comes next.
func unquote(text []byte) []byte {
	if bytes.IndexByte(text, '\\') < 0 {
		return text[1 : len(text)-1]
	}
	var s string
	_ = json.Unmarshal(text, &s)
	return []byte(s)
}
