package httpapi

import (
	"strings"
	"testing"
)

// Every string of up to four pieces is accepted exactly if its surrogates form pairs.
func TestLoneSurrogatesAreRefused(t *testing.T) {
	const high, low = `\ud83d`, `\uDE00`
	pieces := []string{high, low, `\ufffd`, `\\`, `\"`, "uDE00", "a"}
	var check func(key string, hasLoneOne, endsInHigh bool, piecesLeft int)
	check = func(key string, hasLoneOne, endsInHigh bool, piecesLeft int) {
		_, err := parseObject([]byte(`{"charges": [{"key": "` + key + `"}]}`))
		want := hasLoneOne || endsInHigh
		if (err != nil) != want || want && !strings.Contains(err.Error(), "surrogate") {
			t.Errorf(`parseObject(key "%s") = %v, want an error about a surrogate: %t`, key, err, want)
		}
		if piecesLeft == 0 {
			return
		}
		for _, piece := range pieces {
			check(key+piece, hasLoneOne || endsInHigh != (piece == low), piece == high, piecesLeft-1)
		}
	}
	check("", false, false, 4)
}
