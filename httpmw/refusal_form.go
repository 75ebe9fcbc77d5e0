package httpmw

import (
	"net/http"
	"strconv"
	"strings"
)

// form is the format of a refusal's body.
type form int

// The forms, the preferred first.
const (
	formProblem form = iota
	formHTML
	formText
)

var contentTypes = [...]string{
	formProblem: "application/problem+json",
	formHTML:    "text/html; charset=utf-8",
	formText:    "text/plain; charset=utf-8",
}

// mediaRanges lists the media ranges that include a form, the most specific first (RFC 9110,
// section 12.5.1).
var mediaRanges = [...][4]string{
	formProblem: {"application/problem+json", "application/json", "application/*", "*/*"},
	formHTML:    {"text/html", "application/xhtml+xml", "text/*", "*/*"},
	formText:    {"text/plain", "text/plain", "text/*", "*/*"},
}

// form returns the form with the highest weight in the request's header Accept. Among equal
// weights, and if no form is accepted, the first form wins.
func (rs *Responses) form(r *http.Request) form {
	best := formProblem
	if !rs.ByAccept {
		return best
	}
	accepted := acceptedForms(r.Header["Accept"])
	for f := range accepted {
		if accepted[f].weight > accepted[best].weight {
			best = form(f)
		}
	}
	return best
}

// acceptance says how much a client wants a form.
type acceptance struct {
	weight int // in thousandths
	rank   int // of the media range with this weight: 4 is the most specific, 0 stands for none
}

// acceptedForms reads the header Accept. For each form, the most specific media range counts. Other
// parameters and unreadable elements are ignored. No memory is allocated, since a client can send a
// long header.
func acceptedForms(lines []string) (accepted [len(mediaRanges)]acceptance) {
	for _, line := range lines {
		for element := range strings.SplitSeq(line, ",") {
			media, params, _ := strings.Cut(element, ";")
			media = strings.TrimSpace(media)
			for f := range accepted {
				for i, name := range mediaRanges[f] {
					a := acceptance{rank: len(mediaRanges[f]) - i}
					if !strings.EqualFold(media, name) || a.rank < accepted[f].rank {
						continue
					}
					a.weight = weightOf(params)
					if a.rank > accepted[f].rank || a.weight > accepted[f].weight {
						accepted[f] = a
					}
				}
			}
		}
	}
	return accepted
}

// weightOf returns the weight in the parameters of a media range.
func weightOf(params string) int {
	weight := 1000
	for param := range strings.SplitSeq(params, ";") {
		name, value, _ := strings.Cut(strings.TrimSpace(param), "=")
		if strings.EqualFold(name, "q") {
			weight = parseWeight(value)
		}
	}
	return weight
}

// parseWeight returns a weight (RFC 9110, section 12.4.2) in thousandths: "0.5" is 500. An invalid
// weight is 0.
func parseWeight(s string) int {
	whole, part, _ := strings.Cut(s, ".")
	n, err := strconv.ParseUint(whole+(part + "000")[:3], 10, 16)
	if err != nil || len(part) > 3 || n > 1000 {
		return 0
	}
	return int(n)
}
