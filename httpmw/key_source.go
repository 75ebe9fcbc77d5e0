package httpmw

import (
	"net/http"

	"github.com/shoal-dev/shoal/internal/middleware"
)

// source is a key function with a description of what it reads. The description lets the admin page make
// a customer's key, and reveals a rule that is used with two key functions.
type source middleware.Key[*http.Request]

// key is the KeyFunc. Without a request it returns the description; see middleware.Describe.
func (s *source) key(r *http.Request) (string, error) {
	if r == nil {
		return "", middleware.Description[*http.Request]{Key: middleware.Key[*http.Request](*s)}
	}
	return s.Of(r)
}

// keyFunc returns a KeyFunc from which describe gets k back.
func keyFunc(k middleware.Key[*http.Request]) KeyFunc { return (*source)(&k).key }

func describe(f KeyFunc) middleware.Key[*http.Request] {
	return middleware.Describe(f, new(source).key, new(Address).Key)
}

func mustKeys(function string, keys ...KeyFunc) []middleware.Key[*http.Request] {
	return middleware.MustKeys("httpmw: "+function, describe, keys)
}
