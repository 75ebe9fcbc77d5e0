package httpapi

import (
	"errors"
	"net/http"
	"slices"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/middleware"
)

// maxAuthKeySize is larger than maxKeySize, because a header may be a whole token, such as a JWT.
const maxAuthKeySize = 8 << 10

// auth answers a proxy's question whether a request may pass. It doesn't write the refusals of
// package httpmw, which gives a gRPC client the status 200: a proxy would let that request pass.
func (a *api) auth(w http.ResponseWriter, r *http.Request) error {
	rule, err := a.rule(r.PathValue("rule"))
	if err != nil {
		return err
	}
	header := r.PathValue("name")
	if !isHeaderName(header) {
		return &problem{http.StatusNotFound, "name", "invalid header name; use letters, digits, - and _"}
	}
	key, err := a.authKey(r, header)
	switch {
	case err == nil:
		err = a.pass(w, r, rule, key)
	case errors.Is(err, httpmw.ErrExempt):
		err = nil
	default:
		err = a.service.Unchargeable(r.Context(), a.service.InForce(rule, ""), err)
	}
	if err == nil {
		w.WriteHeader(http.StatusNoContent)
	}
	return err
}

// pass charges a proxy's request, and returns at its turn. The error says why the request must not
// pass.
func (a *api) pass(w http.ResponseWriter, r *http.Request, rule *bucket.Rule, key string) error {
	req, denial, err := a.service.Admit(r.Context(), []middleware.RemoteCharge{{Rule: rule, Key: key, Tokens: 1}}, middleware.WaitHere)
	if err != nil {
		return err
	}
	setHeaders(w.Header(), req, denial)
	if denial != nil {
		return &problem{status: statusOf(denial), detail: "the request is denied; reason: " + req.Parts[denial.Index].Decision.Reason.String()}
	}
	return nil
}

// authKey returns the key that the path asks for: that of a header, or without one that of the
// client. Proxies pass on the client's headers, and Caddy also the client's query, so with any
// other way to name the source a client could choose its own bucket.
func (a *api) authKey(r *http.Request, header string) (string, error) {
	if header == "" {
		return a.clientKey(r)
	}
	sent := header
	if http.CanonicalHeaderKey(header) == "Host" { // that of r is the sidecar
		sent = "X-Forwarded-Host"
	}
	if r.Header.Get(sent) == "" && isPreflight(r) {
		return a.clientKey(r)
	}
	return keyOf(r, httpmw.Header(sent), sent)
}

func (a *api) clientKey(r *http.Request) (string, error) {
	if a.options.Client != nil {
		return keyOf(r, a.options.Client, "client")
	}
	if r.Header.Get("X-Forwarded-For") == "" { // all clients would share the bucket of the proxy's address
		return "", invalid("X-Forwarded-For", "missing; configure the proxy to set it to the client's address")
	}
	return keyOf(r, a.forwarded, "X-Forwarded-For")
}

// keyOf calls a key function. field names it in errors.
func keyOf(r *http.Request, source httpmw.Key, field string) (string, error) {
	key, err := source.Key(r)
	switch {
	case errors.Is(err, httpmw.ErrExempt):
		return "", err
	case err != nil, key == "": // the error may quote a credential, and the client sees this answer
		return "", invalid(field, "missing, but the limit needs it")
	case len(key) > maxAuthKeySize:
		return "", invalid(field, "%d bytes is too long; use at most %d", len(key), maxAuthKeySize)
	}
	return key, nil
}

// isPreflight reports whether the proxy asks about a request that a browser sends by itself (CORS).
// A browser leaves out all headers that could be a key. A proxy sets one of two headers for the
// method, and passes on the client's value of the other, so they must agree.
func isPreflight(r *http.Request) bool {
	methods := slices.Concat(r.Header["X-Forwarded-Method"], r.Header["X-Original-Method"])
	if len(methods) == 0 {
		methods = []string{r.Method}
	}
	return !slices.ContainsFunc(methods, func(method string) bool { return !middleware.IsPreflight(method, r.Header) })
}

func isHeaderName(name string) bool {
	for _, c := range name {
		switch {
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9', c == '-', c == '_':
		default:
			return false
		}
	}
	return true
}
