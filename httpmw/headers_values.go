package httpmw

import (
	"net/http"
	"strings"

	"github.com/shoal-dev/shoal/internal/ratelimitfields"
)

// values sets the header fields for one decision. All values share one text and one slice, so the
// number of allocations doesn't grow with the number of fields.
type values struct {
	header   http.Header
	space    []string // for the next values
	text     strings.Builder
	textSize int // the expected length of text
}

// usualValues is enough for the four fields of Draft6, three of XFields, and Access-Control-Expose-Headers.
const usualValues = 8

// set sets a field. The name must have the canonical form of http.Header.
func (v *values) set(name, value string) {
	if len(v.space) == 0 {
		v.space = make([]string, usualValues)
	}
	v.space[0] = value
	v.header[name], v.space = v.space[:1:1], v.space[1:]
}

// keep returns b as a string.
func (v *values) keep(b []byte) string {
	begin := v.text.Len()
	if begin == 0 {
		v.text.Grow(v.textSize)
	}
	v.text.Write(b)
	return v.text.String()[begin:]
}

// setCount sets a field to a number, unless the name is empty.
func (v *values) setCount(name string, n int64) {
	if name != "" {
		v.set(name, v.keep(ratelimitfields.AppendCount(make([]byte, 0, 20), n)))
	}
}
