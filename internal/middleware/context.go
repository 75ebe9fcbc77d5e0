package middleware

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/shoal-dev/shoal/internal/backchannel"
)

// requestKey is the context key under which a Request returns itself.
type requestKey[R any] struct{}

// loggerKey is the context key for the logger of a frontend.
type loggerKey struct{}

// Value implements context.Context.
func (req *Request[R]) Value(key any) any {
	switch key.(type) {
	case requestKey[R]:
		return req
	case loggerKey:
		return req.service.Log()
	}
	return req.Context.Value(key)
}

// String describes the context without the request's rate limit keys, which may be credentials. Without this
// method, package fmt would print them if somebody logged the context.
func (req *Request[R]) String() string { return fmt.Sprintf("%v with limits", req.Context) }

// FromContext returns the innermost Request in ctx, or nil.
func FromContext[R any](ctx context.Context) *Request[R] {
	req, _ := ctx.Value(requestKey[R]{}).(*Request[R])
	return req
}

// WithLogger returns a context in which LoggerFrom finds log. A frontend needs it if it calls a key
// function outside of a Request.
func WithLogger(ctx context.Context, log *slog.Logger) context.Context {
	return context.WithValue(ctx, loggerKey{}, log)
}

// LoggerFrom returns the logger of the innermost frontend in ctx, or slog.Default. Key functions
// use it for warnings.
func LoggerFrom(ctx context.Context) *slog.Logger {
	if log, ok := ctx.Value(loggerKey{}).(*slog.Logger); ok {
		return log
	}
	return slog.Default()
}

// WarnOfKeyType logs, once, that FirstOf has skipped a ContextValue key function, because the value's type
// can't be a key. ctx is the context of the request.
func WarnOfKeyType[R any](ctx context.Context, err error) {
	if req := FromContext[R](ctx); req != nil {
		req.service.WarnOnce(req, "a context value can't be used as a key, so FirstOf falls back to the next key function", "", "error", err)
	}
}

// OutermostContext returns the context that was passed to the outermost middleware.
func (req *Request[R]) OutermostContext() context.Context {
	for req.outer != nil {
		req = req.outer
	}
	return req.Context
}

// followUpContext returns the context for a limiter call that follows the request's decision. The context is
// never canceled, so a client can't avoid a charge by hanging up. Its purpose keeps the metrics from counting
// the call as another request.
func (req *Request[R]) followUpContext() context.Context {
	return backchannel.WithPurpose(context.WithoutCancel(req.Context), backchannel.FollowUp)
}

// ContextErr is like Err, but reports a passed deadline even before the context's timer has fired. A database
// call can fail because of the deadline a moment before Err reports it. If that call was a key function's
// lookup of the user, the request could otherwise pass as anonymous; see addChecks.
func (req *Request[R]) ContextErr() error {
	if deadline, ok := req.Deadline(); ok && time.Until(deadline) <= 0 {
		return context.DeadlineExceeded
	}
	return req.Err()
}
