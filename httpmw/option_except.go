package httpmw

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// Except exempts routes from a limit around a mux. Each pattern must be written as in its
// registration, and must already be registered. The pattern "" stands for requests without a
// handler, which get 404 or 405. Like every option, Except changes one limit. Pass Except to a
// penalty, too, or to [New] for all limits.
func Except(mux *http.ServeMux, patterns ...string) Option {
	if mux == nil {
		return option(func(*Limits, *limit) error { return errors.New("Except has no mux; use SkipIf with other routers") })
	}
	patterns = slices.Clone(patterns)
	skip := SkipIf(func(r *http.Request) bool {
		_, pattern := mux.Handler(r)
		return slices.Contains(patterns, pattern)
	})
	return option(func(l *Limits, c *limit) error {
		var errs []error
		for _, p := range patterns {
			errs = append(errs, checkPattern(mux, p))
		}
		return errors.Join(append(errs, skip.apply(l, c))...)
	})
}

// checkPattern returns an error unless pattern is registered with mux. A mux has no list of its
// patterns, so checkPattern looks up requests that the pattern should match.
func checkPattern(mux *http.ServeMux, pattern string) error {
	if pattern == "" {
		return nil
	}
	method, rest, found := strings.Cut(pattern, " ")
	if !found {
		method, rest = "", pattern
	}
	host, path, _ := strings.Cut(strings.TrimLeft(rest, " \t"), "/")
	path = samplePath("/" + path)
	var served []string
	for _, m := range []string{method, "ANY", http.MethodGet, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete} {
		for _, p := range []string{path, path + sampleSegment} { // "/a/" may be hidden by "/a/{$}"
			_, got := mux.Handler(&http.Request{Method: m, Host: host, URL: &url.URL{Path: p}})
			if got == pattern {
				return nil
			}
			if got != "" && p == path && !slices.Contains(served, got) {
				served = append(served, got)
			}
		}
	}
	if len(served) > 0 {
		return fmt.Errorf("Except: no route has the pattern %q; the mux serves such requests by %q, so write that", pattern, served)
	}
	return fmt.Errorf("Except: no route has the pattern %q; register the routes first, and use the pattern exactly as registered", pattern)
}

// sampleSegment is a path segment that no real pattern contains literally.
const sampleSegment = "shoal-sample-7b0c"

// samplePath fills in the wildcards of a pattern's path, so that the result matches the pattern.
func samplePath(path string) string {
	segments := strings.Split(path, "/")
	for i, s := range segments {
		switch {
		case s == "{$}":
			segments[i] = ""
		case strings.HasPrefix(s, "{"):
			segments[i] = sampleSegment
		}
	}
	return strings.Join(segments, "/")
}
