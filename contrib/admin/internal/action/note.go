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

// noteOf puts the customer's name before a note, as in "acme: abuse", unless customer is "" or the note
// already begins that way. Overrides and the log have only the digest of a key, so without the name operators
// couldn't tell whose key it is.
func noteOf(customer, note string) string {
	// Without the colons, "acme-labs reported abuse" would seem to name the customer acme.
	if isNamed := strings.HasPrefix(strings.ToLower(note+":"), strings.ToLower(customer+":")); isNamed || customer == "" {
		return note
	}
	labeled := []rune(strings.TrimSuffix(customer+": "+note, ": "))
	return string(labeled[:min(len(labeled), MaxNoteLength)])
}

// signature returns the operator's name, followed by as much of the form's note as fits. Node.EndOverride
// takes an author but no note, so the reason for ending an override is stored as a part of the author.
func signature(operator string, form url.Values) string {
	note, room := form.Get("note"), maxAuthorBytes-len(operator+" (“…”)")
	if note == "" || room <= 0 {
		return operator
	}
	return operator + " (“" + shorten.To(note, room) + "”)"
}
