package fibermw

import (
	"net/http"
	"slices"
	"strings"

	"github.com/valyala/fasthttp"
)

// responseHeader is a copy of the header of Fiber's response, as an http.Header. httpmw changes the
// copy, and store applies the changes to the response.
type responseHeader struct {
	fields http.Header
	loaded []field // one entry for each line at the time of load, to detect changes
}

func newResponseHeader() *responseHeader { return &responseHeader{fields: http.Header{}} }

// load replaces the fields with those of a response.
func (h *responseHeader) load(from *fasthttp.ResponseHeader, copies *copier) {
	clear(h.fields)
	h.loaded = h.loaded[:0]
	for name, line := range from.All() {
		h.loaded = append(h.loaded, copies.addLine(h.fields, name, line))
	}
}

// store applies to a response what has changed since load.
func (h *responseHeader) store(to *fasthttp.ResponseHeader) {
	for _, f := range h.loaded {
		if !slices.Equal(h.loadedLines(f.name), h.fields[f.name]) {
			deleteInAnyCase(to, f.name)
		}
	}
	for name, lines := range h.fields {
		if slices.Equal(lines, h.loadedLines(name)) {
			continue
		}
		for _, line := range lines {
			to.Add(name, line)
		}
	}
}

func (h *responseHeader) loadedLines(name string) []string {
	// Each entry holds all lines of its name up to that point, so only the last entry is complete.
	for _, f := range slices.Backward(h.loaded) {
		if f.name == name {
			return f.lines
		}
	}
	return nil
}

// isNamed reports whether a header's name is want. It ignores case, because names keep their original
// spelling under fiber.Config.DisableHeaderNormalizing.
func isNamed(name []byte, want string) bool {
	return len(name) == len(want) && strings.EqualFold(string(name), want)
}

// deleteInAnyCase deletes all spellings of a header.
func deleteInAnyCase(h *fasthttp.ResponseHeader, name string) {
	var spellings []string
	for other := range h.All() {
		if isNamed(other, name) {
			spellings = append(spellings, string(other))
		}
	}
	for _, spelling := range spellings {
		h.Del(spelling)
	}
}
