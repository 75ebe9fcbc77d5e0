package httpmw

import (
	"net/url"
	"slices"
	"strings"
)

// routeField is the name of the field that [Route] reads.
const routeField = "route"

// checkRoute warns if a limit counts by the route, and the pattern that it saw stands for several routes.
func (q *request) checkRoute(pattern string) {
	service := q.limits.service
	for _, p := range q.Parts {
		if !slices.Contains(p.Limit.Key.Source.Fields, routeField) {
			continue
		}
		if q.inner.Pattern != pattern {
			service.Report(q, "a limit counts by the route, but is around an inner mux, whose routes all share one bucket; put the limit around each handler", p.Rule.Name(), "pattern", pattern)
		}
		mount := q.strippedPrefix()
		if first := service.firstMount(p.Rule.Name(), pattern, mount); first != mount {
			service.Report(q, "a limit counts by the route, but one pattern is served under two prefixes, which share one bucket; give each prefix a limit with its own name", p.Rule.Name(), "pattern", pattern)
		}
	}
}

// strippedPrefix returns what http.StripPrefix has removed from the path, or "".
func (q *request) strippedPrefix() string {
	original, err := url.ParseRequestURI(q.inner.RequestURI)
	if err != nil || q.inner.URL == nil {
		return ""
	}
	if prefix, ok := strings.CutSuffix(original.Path, q.inner.URL.Path); ok {
		return prefix
	}
	return ""
}

// maxMounts bounds the memory for a service that has a rule for each tenant.
const maxMounts = 1000

// route is a pattern under a rule.
type route struct{ rule, pattern string }

// firstMount returns the prefix under which a pattern was first served, which may be mount itself.
func (s *service) firstMount(rule, pattern, mount string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	first, known := s.mounts[route{rule, pattern}]
	if known {
		return first
	}
	if len(s.mounts) < maxMounts {
		s.mounts[route{rule, pattern}] = strings.Clone(mount)
	}
	return mount
}
