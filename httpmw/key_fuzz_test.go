package httpmw_test

import (
	"errors"
	"net/http"
	"testing"

	"github.com/shoal-dev/shoal/httpmw"
)

// FuzzKeys sends any credentials. The result is a key, or ErrNoKey.
func FuzzKeys(f *testing.F) {
	for _, s := range []string{"", "Bearer eyJhbGciOiJIUzI1NiJ9.e30.c2ln", "Basic YTpi", `a=b; session="c.d.e"`} {
		f.Add(s)
	}
	keys := []httpmw.Key{httpmw.Bearer(), httpmw.BasicUser(), httpmw.Cookie("session"), httpmw.Header("Authorization")}
	f.Fuzz(func(t *testing.T, value string) {
		r := &http.Request{Header: http.Header{"Authorization": {value}, "Cookie": {value}}}
		for i, keyOf := range keys {
			if key, err := keyOf.Key(r); (key == "") != errors.Is(err, httpmw.ErrNoKey) {
				t.Errorf("function %d: Key(%q) = %q, %v; want either a key or ErrNoKey", i, value, key, err)
			}
		}
	})
}
