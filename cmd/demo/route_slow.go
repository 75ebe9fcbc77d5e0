package main

import (
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/shoal-dev/shoal/httpmw"
)

const (
	defaultSlowDuration = 500 * time.Millisecond // used if the ms parameter is missing
	maxSlowDuration     = 10 * time.Second
)

// slowHandler serves /slow, which answers after the number of milliseconds in the ms parameter.
func slowHandler(limits *httpmw.Limits) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		query, err := url.ParseQuery(r.URL.RawQuery)
		if err != nil {
			writeProblem(w, http.StatusBadRequest, fmt.Sprintf("the query can't be read: %v", err))
			return
		}
		d, err := parseDuration(query)
		if err != nil {
			writeProblem(w, http.StatusBadRequest, err.Error())
			return
		}
		limits.Wrap(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if sleep(r.Context(), d) {
				writeMessage(w, fmt.Sprintf("This took %d ms", d.Milliseconds()))
			}
		})).ServeHTTP(w, r)
	})
}

// userKey keys requests by their user parameter, or by client if the parameter is missing. A real
// service must not trust such a parameter.
func userKey(client httpmw.Key) httpmw.KeyFunc {
	return func(r *http.Request) (string, error) {
		if name := r.URL.Query().Get("user"); name != "" {
			return "user " + name, nil // the prefix avoids collisions with IP addresses
		}
		return client.Key(r)
	}
}

func parseDuration(form url.Values) (time.Duration, error) {
	text := form.Get("ms")
	if text == "" {
		return defaultSlowDuration, nil
	}
	ms, err := strconv.ParseUint(text, 10, 16)
	if d := time.Duration(ms) * time.Millisecond; err == nil && d <= maxSlowDuration {
		return d, nil
	}
	return 0, fmt.Errorf("ms: %q is not a whole number of milliseconds from 0 to %d", text, maxSlowDuration.Milliseconds())
}
