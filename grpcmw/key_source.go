package grpcmw

import "github.com/shoal-dev/shoal/internal/middleware"

// source is a key function with a description of what it reads. The description lets the admin page make
// a customer's key, and reveals a rule that is used with two key functions.
type source middleware.Key[*Call]

// key is the KeyFunc. Without a call it returns the description; see middleware.Describe.
func (s *source) key(c *Call) (string, error) {
	if c == nil {
		return "", middleware.Description[*Call]{Key: middleware.Key[*Call](*s)}
	}
	return s.Of(c)
}

// keyFunc returns a KeyFunc from which describe gets k back.
func keyFunc(k middleware.Key[*Call]) KeyFunc { return (*source)(&k).key }

func describe(f KeyFunc) middleware.Key[*Call] {
	return middleware.Describe(f, new(source).key, new(Address).Key)
}

func mustKeys(function string, keys ...KeyFunc) []middleware.Key[*Call] {
	return middleware.MustKeys("grpcmw: "+function, describe, keys)
}
