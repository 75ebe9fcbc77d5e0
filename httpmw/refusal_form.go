package httpmw

import (
	"net/http"
	"strconv"
	"strings"
)

// bodyFormat is the format of a refusal's body.
type bodyFormat int

// The body formats, in order of preference.
const (
	formatProblem bodyFormat = iota
	formatHTML
	formatText
)

var contentTypes = [...]string{
	formatProblem: "application/problem+json",
	formatHTML:    "text/html; charset=utf-8",
	formatText:    "text/plain; charset=utf-8",
}

// mediaRanges lists the media ranges that match each format, the most specific first (RFC 9110,
// section 12.5.1).
var mediaRanges = [...][4]string{
	formatProblem: {"application/problem+json", "application/json", "application/*", "*/*"},
	formatHTML:    {"text/html", "application/xhtml+xml", "text/*", "*/*"},
	formatText:    {"text/plain", "text/plain", "text/*", "*/*"},
}

// negotiateFormat returns the format with the highest weight in the request's Accept header. Ties
// go to the earlier format. Without ByAccept, or if nothing matches, it returns formatProblem.
func (rs *Responses) negotiateFormat(r *http.Request) bodyFormat {
	best := formatProblem
	if !rs.ByAccept {
		return best
	}
	accepted := parseAccept(r.Header["Accept"])
	for f := range accepted {
		if accepted[f].weight > accepted[best].weight {
			best = bodyFormat(f)
		}
	}
	return best
}

// formatPreference is a client's preference for one format, from its Accept header.
type formatPreference struct {
	weight      int // q value, in thousandths
	specificity int // specificity of the matching media range, up to 4; 0 if none matched
}

// parseAccept parses the lines of an Accept header. For each format, the most specific media range
// applies. Parameters other than q and malformed elements are ignored. It avoids allocations, since
// a client can send a long header.
func parseAccept(lines []string) (accepted [len(mediaRanges)]formatPreference) {
	for _, line := range lines {
		for element := range strings.SplitSeq(line, ",") {
			media, params, _ := strings.Cut(element, ";")
			media = strings.TrimSpace(media)
			for f := range accepted {
				for i, name := range mediaRanges[f] {
					a := formatPreference{specificity: len(mediaRanges[f]) - i}
					if !strings.EqualFold(media, name) || a.specificity < accepted[f].specificity {
						continue
					}
					a.weight = weightOf(params)
					if a.specificity > accepted[f].specificity || a.weight > accepted[f].weight {
						accepted[f] = a
					}
				}
			}
		}
	}
	return accepted
}

// weightOf returns the q value among a media range's parameters, in thousandths.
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
