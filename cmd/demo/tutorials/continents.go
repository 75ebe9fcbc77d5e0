package tutorials

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
)

// Password is the password of every user of Continents.
const Password = "EXAMPLE_PASSWORD"

// List returns the names of the continents in alphabetical order. A List must be safe for
// concurrent use.
type List func(ctx context.Context) ([]string, error)

// Continents is the API of the guide to http.server with Redis. Each user may read the continents 5
// times in 60 s, counted from the first request. The path and the query are ignored. If list
// returns an error, the status is 503, and the error is logged.
//
// Difference: the guide sends the status 200 to denied users. It counts under the plain name and
// password, accepts every password, and admits too many simultaneous requests. Here the status is
// 429, with the header Retry-After, the password is checked, and the key is a hash of the name.
func Continents(l bucket.Limiter, list List, log *slog.Logger) http.Handler {
	limits := httpmw.New(l, httpmw.Hashed(httpmw.BasicUser()), httpmw.Responses{Refused: writeWait})
	return authenticate(limits.Rule("continents", "5/minute fixed").Wrap(continents{list, log}))
}

// writeWait writes how many seconds the user has to wait.
func writeWait(w http.ResponseWriter, _ *http.Request, why httpmw.Refusal) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	wait, known := why.RetryAfter()
	if !known { // the limiter returned an error
		_, _ = io.WriteString(w, "The limit can't be checked at the moment.\r\n")
		return
	}
	seconds := int64((wait + time.Second - 1) / time.Second)
	fmt.Fprintf(w, "You're not allowed to access this resource. Wait %d seconds before trying again.\r\n", seconds)
}

type continents struct {
	list List
	log  *slog.Logger
}

// ServeHTTP implements http.Handler.
func (c continents) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	names, err := c.list(r.Context())
	if err != nil {
		c.log.Error("the continents can't be read", "error", err)
		http.Error(w, "The continents can't be read at the moment.", http.StatusServiceUnavailable)
		return
	}
	body, err := json.MarshalIndent(names, "", "  ")
	if err != nil { // impossible for strings
		c.log.Error("the continents can't be written", "error", err)
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Counted-Under", httpmw.FromContext(r.Context()).Key)
	_, _ = w.Write(append(body, "\r\n"...))
}

// authenticate requires a user name and the password. Difference: without credentials, the guide's
// server crashes.
func authenticate(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		user, password, _ := r.BasicAuth()
		// Compare hashes, which have equal lengths, so that the time taken reveals nothing about the
		// password.
		got, want := sha256.Sum256([]byte(password)), sha256.Sum256([]byte(Password))
		if user == "" || subtle.ConstantTimeCompare(got[:], want[:]) == 0 {
			w.Header().Set("WWW-Authenticate", `Basic realm="continents"`)
			http.Error(w, "A user name and password are required.", http.StatusUnauthorized)
			return
		}
		next.ServeHTTP(w, r)
	})
}
