package bounded

import (
	"context"
	"log/slog"
	"time"
)

// Log returns a logger for events that an attacker can cause. If a message repeats, the logger passes the
// first LogBurst copies to log, and then ten a minute. It also shortens messages and attributes with Text.
func Log(log *slog.Logger) *slog.Logger {
	return Throttle(Intercept(log, handleShortened), time.Minute/10)
}

// Attrs converts slog key-value arguments to attributes, and truncates long values with Text.
func Attrs(args ...any) []slog.Attr {
	var attrs []slog.Attr
	for _, a := range slog.Group("", args...).Value.Group() {
		attrs = append(attrs, truncateAttr(a))
	}
	return attrs
}

func truncateAttr(a slog.Attr) slog.Attr {
	if text := a.Value.Resolve().String(); len(text) > MaxText {
		return slog.String(a.Key, Text(text))
	}
	return a
}

func handleShortened(ctx context.Context, r slog.Record, next slog.Handler) error {
	short := slog.NewRecord(r.Time, r.Level, Text(r.Message), r.PC)
	for a := range r.Attrs {
		short.AddAttrs(truncateAttr(a))
	}
	return next.Handle(ctx, short)
}
