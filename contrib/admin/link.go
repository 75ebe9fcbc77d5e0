package admin

import (
	"bytes"
	"compress/flate"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
)

// This file turns a view into a link, to which a browser is redirected after a POST. Back and reload
// then only read.
//
// The link holds the whole view, so any replica can show it. A view contains customers' keys, which may be
// credentials, and URLs end up in the logs of proxies and the history of browsers. So the view is encrypted,
// with a random secret that is stored only in the browser's session cookie.

const (
	viewParameter = "view"
	secretCookie  = "shoal-admin"
	stepCookie    = "shoal-admin-step"

	// maxLinkLength is the maximum length of a link in bytes. By default, nginx accepts 4 KiB of headers in a
	// response, and a redirect has other headers besides the link.
	maxLinkLength = 3000
	// maxViewSize is the maximum size of a decompressed view in bytes. A view contains a form, and URL
	// encoding can turn each byte of the form into three.
	maxViewSize = 4 * maxFormSize
)

// encodedView is the JSON form of a view. Form is URL-encoded, because JSON alters invalid UTF-8.
type encodedView struct {
	view
	Form string
}

// giveSecret sets the cookie with the browser's secret, unless the browser has one.
func giveSecret(w http.ResponseWriter, r *http.Request) {
	if _, err := r.Cookie(secretCookie); err != nil {
		setRandomCookie(w, r, secretCookie)
	}
}

// dropEarlierPages changes a cookie, so that the browser's Back button fetches earlier pages from the server.
// Despite no-store, Chromium keeps a page in memory until a cookie changes, so Back would show a question
// that is already answered.
func dropEarlierPages(w http.ResponseWriter, r *http.Request) { setRandomCookie(w, r, stepCookie) }

// setRandomCookie sets a session cookie. Without a Path, it belongs to the path at which the handler
// is mounted.
func setRandomCookie(w http.ResponseWriter, r *http.Request, name string) {
	http.SetCookie(w, &http.Cookie{Name: name, Value: rand.Text(), HttpOnly: true, Secure: r.TLS != nil, SameSite: http.SameSiteLaxMode})
}

// cipherOf returns the cipher for the links of a request's browser.
func cipherOf(r *http.Request) (cipher.AEAD, error) {
	cookie, err := r.Cookie(secretCookie)
	if err != nil {
		return nil, err
	}
	key := sha256.Sum256([]byte(cookie.Value))
	block, err := aes.NewCipher(key[:])
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// linkTo returns the relative URL of a view. ok is false if the browser has no secret, or the view
// is too large for a URL.
func linkTo(r *http.Request, v view) (link string, ok bool) {
	aead, err := cipherOf(r)
	if err != nil {
		return "", false
	}
	var packed bytes.Buffer
	packer, _ := flate.NewWriter(&packed, flate.DefaultCompression) // fails only for an invalid level
	if errors.Join(json.NewEncoder(packer).Encode(encodedView{v, v.Form.Encode()}), packer.Close()) != nil {
		return "", false
	}
	link = "./?" + viewParameter + "=" + base64.RawURLEncoding.EncodeToString(aead.Seal(nil, nil, packed.Bytes(), nil))
	return link, len(link) <= maxLinkLength
}

// viewOf returns the view in a request's URL, or the zero view if it has none.
func viewOf(r *http.Request) (view, error) {
	text := r.URL.Query().Get(viewParameter)
	if text == "" {
		return view{}, nil
	}
	aead, err := cipherOf(r)
	if err != nil {
		return view{}, err
	}
	sealed, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil {
		return view{}, err
	}
	packed, err := aead.Open(nil, nil, sealed, nil)
	if err != nil {
		return view{}, err
	}
	var v encodedView
	if err := json.NewDecoder(io.LimitReader(flate.NewReader(bytes.NewReader(packed)), maxViewSize)).Decode(&v); err != nil {
		return view{}, err
	}
	v.view.Form, err = url.ParseQuery(v.Form)
	return v.view, err
}
