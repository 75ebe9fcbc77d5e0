package bounded

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

// RecordsPerMinute is the rate limit of a logger returned by Log.
const RecordsPerMinute = 10

// Log returns a rate-limited logger for events that an attacker can cause. It forwards at most
// RecordsPerMinute records per minute to log, and truncates their strings with Text. The first
// record after a gap reports the number of missing records in the attribute "dropped".
func Log(log *slog.Logger) *slog.Logger {
	return slog.New(logHandler{log.Handler(), new(logBudget)})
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

type logHandler struct {
	slog.Handler
	budget *logBudget
}

func (h logHandler) Handle(ctx context.Context, r slog.Record) error {
	dropped, ok := h.budget.take()
	if !ok {
		return nil
	}
	short := slog.NewRecord(r.Time, r.Level, Text(r.Message), r.PC)
	for a := range r.Attrs {
		short.AddAttrs(truncateAttr(a))
	}
	if dropped > 0 {
		short.AddAttrs(slog.Int64("dropped", dropped))
	}
	return h.Handler.Handle(ctx, short)
}

func (h logHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return logHandler{h.Handler.WithAttrs(attrs), h.budget}
}

func (h logHandler) WithGroup(name string) slog.Handler {
	return logHandler{h.Handler.WithGroup(name), h.budget}
}

// logBudget limits the number of log records per minute.
type logBudget struct {
	mu      sync.Mutex
	began   time.Time
	passed  int
	dropped int64 // records dropped since the last one that passed
}

// take reports whether a record may pass, and how many were dropped before it.
func (b *logBudget) take() (dropped int64, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if time.Since(b.began) >= time.Minute {
		b.began, b.passed = time.Now(), 0
	}
	if b.passed == RecordsPerMinute {
		b.dropped++
		return 0, false
	}
	b.passed++
	dropped, b.dropped = b.dropped, 0
	return dropped, true
}
