package httpapi

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
)

// maxAuthKeySize is larger than maxKeySize, because a header may be a whole token, such as a JWT.
const maxAuthKeySize = 8 << 10

// auth answers a proxy's question whether a request may pass. It doesn't use the middleware of package
// httpmw, which refuses a gRPC client with status 200: a proxy would let that request pass.
func (a *api) auth(w http.ResponseWriter, r *http.Request) error {
	rule, err := a.rule(r.PathValue("rule"))
	if err != nil {
		return err
	}
	key, err := a.authKey(r)
	isTrial := rule.Mode() != bucket.Enforce // and so refuses nobody
	isExempt := errors.Is(err, httpmw.ErrExempt)
	if err != nil && (isTrial || isExempt) {
		w.WriteHeader(http.StatusNoContent)
		return nil
	}
	if err != nil {
		return err
	}
	d, err := a.node.Take(r.Context(), rule, key, 1)
	if err != nil {
		return err
	}
	httpmw.SetHeaders(w.Header(), rule, d)
	if !d.Allowed {
		return &problem{status: statusOf(d), detail: "the request is denied; the reason: " + d.Reason.String()}
	}
	if err := sleep(r.Context(), d.Delay); err != nil { // the queue of a leaky bucket
		_ = a.node.Refund(r.Context(), d.Receipt) // or the turn stays unused
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// authKey returns the key that the path asks for. Proxies pass on the client's headers, and Caddy also the
// client's query, so with any other way to name the source a client could choose its own bucket.
func (a *api) authKey(r *http.Request) (string, error) {
	name := r.PathValue("name")
	var source httpmw.Key
	switch {
	case name != "" && !isHeaderName(name):
		return "", &problem{http.StatusNotFound, "name", "not the name of a header; use letters, digits, - and _"}
	case name != "":
		source = httpmw.Header(name)
	case a.options.Client != nil:
		name, source = "client", a.options.Client
	case r.Header.Get("X-Forwarded-For") == "": // all clients would share the bucket of the proxy's address
		return "", invalid("X-Forwarded-For", "missing; let the proxy set it to the client's address")
	default:
		name, source = "X-Forwarded-For", a.forwarded
	}
	key, err := source.Key(r)
	switch {
	case errors.Is(err, httpmw.ErrExempt):
		return "", err
	case err != nil, key == "": // the error may quote a credential, and the client sees this answer
		return "", invalid(name, "missing, but the limit needs it")
	case len(key) > maxAuthKeySize:
		return "", invalid(name, "%d bytes; give at most %d", len(key), maxAuthKeySize)
	}
	return key, nil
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

func sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return nil
	}
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
