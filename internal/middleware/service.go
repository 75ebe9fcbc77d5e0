// Package middleware charges requests under the limits of a service, for httpmw and grpcmw. R is the
// type of a request.
//
//	var q middleware.Request[*http.Request]
//	denial, err := q.Admit(r.Context(), service, limits, r.WithContext(&q))
//	... // answer the request, or call its handler with the context q
//	q.Settle(status, failed, response)
//	q.Release()
package middleware

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"

	"github.com/shoal-dev/shoal/bucket"
)

// Limiter decides about requests. *cluster.Node is a Limiter. The methods are explained at
// httpmw.Limiter.
type Limiter interface {
	Take(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (bucket.Decision, error)
	TakeAll(ctx context.Context, charges []bucket.Charge) ([]bucket.Decision, error)
	Peek(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (bucket.Decision, error)
	Settle(ctx context.Context, rule *bucket.Rule, key string, receipt bucket.Receipt, cost int64) (bucket.Decision, error)
	Acquire(ctx context.Context, rule *bucket.Rule, key string) (release func(), d bucket.Decision, err error)
}

// Service is what all limits of a service share. A Service is safe for concurrent use.
type Service struct {
	limiter Limiter
	name    string       // of the package that reports mistakes
	log     *slog.Logger // nil for slog.Default

	unsettled unsettled

	mu       sync.Mutex // guards the fields below
	rules    map[string]*bucket.Rule
	reported map[[2]string]bool
}

// NewService returns a Service whose messages in the log begin with name.
func NewService(name string, l Limiter) *Service {
	return &Service{limiter: l, name: name, rules: map[string]*bucket.Rule{}, reported: map[[2]string]bool{}}
}

// SetLog replaces slog.Default. SetLog must be called before the first request.
func (s *Service) SetLog(log *slog.Logger) { s.log = log }

// Log returns the log for mistakes and denials.
func (s *Service) Log() *slog.Logger {
	if s.log == nil {
		return slog.Default()
	}
	return s.log
}

// InForce returns the rule by which the limiter decides. An operator can replace the rules of a
// cluster.Node.
func (s *Service) InForce(rule *bucket.Rule) *bucket.Rule {
	if node, ok := s.limiter.(replacer); ok {
		return node.InForce(rule)
	}
	return rule
}

type replacer interface {
	InForce(*bucket.Rule) *bucket.Rule
}

// report logs a mistake once for each rule.
func (s *Service) report(ctx context.Context, message, rule string, err error) {
	mistake := [2]string{message, rule}
	s.mu.Lock()
	again := s.reported[mistake] || len(s.reported) == maxReports
	if !again {
		s.reported[mistake] = true
	}
	s.mu.Unlock()
	if !again {
		s.Log().WarnContext(ctx, s.name+": "+message, "rule", rule, "error", err)
	}
}

// maxReports bounds the memory for reports about rules that a service makes for each request.
const maxReports = 1000

// Register reports a rule that has the name of another rule, but not the same limits. Rules with the
// same name share their buckets.
func (s *Service) Register(rule *bucket.Rule) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	first := s.rules[rule.Name()]
	if first == nil {
		s.rules[rule.Name()] = rule
		return nil
	}
	if !slices.Equal(first.Limits(), rule.Limits()) || !slices.Equal(first.Penalties(), rule.Penalties()) || first.FailurePolicy() != rule.FailurePolicy() {
		return fmt.Errorf("two rules with one name share their buckets, but %q and %q have different limits; choose another name", first, rule)
	}
	return nil
}
