package action

import (
	"net/url"
	"strings"

	"github.com/shoal-dev/shoal/internal/shorten"
)

// The bounds of Note and By in cluster.Override.
const (
	MaxNoteLength  = 200 // characters
	maxAuthorBytes = 200
)

// noteOf begins a note with the customer's name, which may be "". Overrides and the log have only the digest
// of a key, so operators need the name to recognize them.
func noteOf(customer, note string) string {
	// Without the colons, "acme-labs reported abuse" would seem to name the customer acme.
	if isNamed := strings.HasPrefix(strings.ToLower(note+":"), strings.ToLower(customer+":")); isNamed || customer == "" {
		return note
	}
	labeled := []rune(strings.TrimSuffix(customer+": "+note, ": "))
	return string(labeled[:min(len(labeled), MaxNoteLength)])
}

// signature returns the operator's name with the start of the form's note. An override has no
// second note for its end, so that one is kept with the name.
func signature(operator string, form url.Values) string {
	note, room := form.Get("note"), maxAuthorBytes-len(operator+" (“…”)")
	if note == "" || room <= 0 {
		return operator
	}
	return operator + " (“" + shorten.To(note, room) + "”)"
}
