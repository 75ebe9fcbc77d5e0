package action

import (
	"context"
	"net/url"
	"slices"
	"strings"

	"github.com/shoal-dev/shoal/contrib/admin/internal/find"
	"github.com/shoal-dev/shoal/internal/shorten"
)

// The bounds of Note and By in cluster.Override.
const (
	MaxNoteLength  = 200 // characters
	maxAuthorBytes = 200
)

// noteOf returns the note for an override, prefixed with the customer's name if that is known.
// Operators need the name to recognize the override, which stores only the digest of its key.
func (a *actions) noteOf(ctx context.Context, form url.Values, s scope) string {
	note, customer := form.Get("note"), a.customerOf(ctx, form, s)
	if isNamed := strings.HasPrefix(strings.ToLower(note), strings.ToLower(customer)); isNamed {
		return note
	}
	labeled := []rune(strings.TrimSuffix(customer+": "+note, ": "))
	return string(labeled[:min(len(labeled), MaxNoteLength)])
}

// customerOf returns the name for which Options.Find returns the scope's key, or "". The name in the
// form may be left over from an earlier lookup, and a top key comes without one.
func (a *actions) customerOf(ctx context.Context, form url.Values, s scope) string {
	if a.finder.Find == nil || s.key == "" {
		return ""
	}
	isInScope := func(b find.Bucket) bool { return b.Key == s.key && b.Rule.Name() == s.rules[0].Name() }
	for _, name := range []string{find.CustomerName(form), s.key} {
		if name == "" {
			continue
		}
		if buckets, err := a.finder.Find(ctx, name); err == nil && slices.ContainsFunc(buckets, isInScope) {
			return name
		}
	}
	return ""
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
