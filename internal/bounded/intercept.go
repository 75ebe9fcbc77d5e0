package bounded

import (
	"context"
	"log/slog"
)

// Intercept returns a logger that passes each record to handle. The argument next is l's handler, with the
// attributes and groups that were added to the returned logger. If the Enabled method of that handler panics,
// the level counts as disabled.
func Intercept(l *slog.Logger, handle func(ctx context.Context, r slog.Record, next slog.Handler) error) *slog.Logger {
	return slog.New(interceptor{l.Handler(), handle})
}

type interceptor struct {
	next   slog.Handler
	handle func(context.Context, slog.Record, slog.Handler) error
}

func (i interceptor) Enabled(ctx context.Context, level slog.Level) (enabled bool) {
	defer func() { _ = recover() }()
	return i.next.Enabled(ctx, level)
}

func (i interceptor) Handle(ctx context.Context, r slog.Record) error {
	return i.handle(ctx, r, i.next)
}

func (i interceptor) WithAttrs(attrs []slog.Attr) slog.Handler {
	return interceptor{i.next.WithAttrs(attrs), i.handle}
}

func (i interceptor) WithGroup(name string) slog.Handler {
	return interceptor{i.next.WithGroup(name), i.handle}
}
