package bounded

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

// RecordsPerMinute is the number of records that a log of Log passes on.
const RecordsPerMinute = 10

// Log returns a log for events that a stranger can cause. It passes RecordsPerMinute records on to
// log, with their texts cut by Text. The next record after a gap has the number of the missing
// ones, as "dropped".
func Log(log *slog.Logger) *slog.Logger {
	return slog.New(logHandler{log.Handler(), new(logBudget)})
}

// Attrs turns the arguments of a method of slog.Logger into attributes whose texts are cut by Text.
func Attrs(args ...any) []slog.Attr {
	var attrs []slog.Attr
	for _, a := range slog.Group("", args...).Value.Group() {
		attrs = append(attrs, cut(a))
	}
	return attrs
}

func cut(a slog.Attr) slog.Attr {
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
		short.AddAttrs(cut(a))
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

// logBudget counts the records of a minute.
type logBudget struct {
	mu      sync.Mutex
	began   time.Time
	passed  int
	dropped int64 // since the last record that has passed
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
