package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"sync"
	"time"
)

const (
	logBurst     = 10          // equal messages that pass at once
	logInterval  = time.Second // between further equal messages
	maxKindBytes = 100         // of a message that tell its kind
	maxLogKinds  = 256         // different messages that are counted separately
)

// defaultLogger returns a logger that passes warnings and errors to slog.Default.
func defaultLogger() *slog.Logger { return slog.New(warningsOnly{slog.Default().Handler()}) }

// warningsOnly is a slog.Handler that drops all levels below warnings.
type warningsOnly struct{ slog.Handler }

func (w warningsOnly) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelWarn && w.Handler.Enabled(ctx, level)
}

func (w warningsOnly) WithAttrs(attrs []slog.Attr) slog.Handler {
	return warningsOnly{w.Handler.WithAttrs(attrs)}
}

func (w warningsOnly) WithGroup(name string) slog.Handler {
	return warningsOnly{w.Handler.WithGroup(name)}
}

// throttled returns a logger that limits equal messages, so that a broken peer can't fill the
// disk. Messages are equal if their level and their text before the first colon are equal. The
// next message that passes has the number of dropped messages as "suppressed".
func throttled(l *slog.Logger) *slog.Logger {
	return slog.New(throttle{l.Handler(), &logLimiter{full: map[logKind]*logBucket{}}})
}

type logKind struct {
	level slog.Level
	text  string
}

// logBucket is a token bucket with logBurst tokens.
type logBucket struct {
	full       time.Time // the bucket is full from this time on
	suppressed int
}

type logLimiter struct {
	mu   sync.Mutex
	full map[logKind]*logBucket
}

// take reports whether a message may pass, and how many equal messages were dropped before.
func (l *logLimiter) take(kind logKind, now time.Time) (suppressed int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.full[kind] == nil && len(l.full) >= maxLogKinds {
		maps.DeleteFunc(l.full, func(_ logKind, b *logBucket) bool { return b.full.Before(now) })
	}
	if l.full[kind] == nil && len(l.full) >= maxLogKinds {
		kind = logKind{} // all further kinds share one bucket
	}
	b := l.full[kind]
	if b == nil {
		b = &logBucket{}
		l.full[kind] = b
	}
	if b.full.Before(now) {
		b.full = now
	}
	if b.full.Sub(now) > (logBurst-1)*logInterval {
		b.suppressed++
		return 0, false
	}
	b.full = b.full.Add(logInterval)
	suppressed, b.suppressed = b.suppressed, 0
	return suppressed, true
}

// throttle is a slog.Handler in front of the user's handler.
type throttle struct {
	slog.Handler
	limiter *logLimiter
}

// Enabled calls the user's handler. After a panic of the handler nothing is logged.
func (t throttle) Enabled(ctx context.Context, level slog.Level) (enabled bool) {
	defer func() { _ = recover() }()
	return t.Handler.Enabled(ctx, level)
}

func (t throttle) Handle(ctx context.Context, r slog.Record) (err error) {
	defer func() {
		if p := recover(); p != nil { // the user's code
			err = fmt.Errorf("cluster: panic in Config.Log: %v", p)
		}
	}()
	text, _, _ := strings.Cut(r.Message, ":")
	suppressed, ok := t.limiter.take(logKind{r.Level, strings.Clone(text[:min(len(text), maxKindBytes)])}, r.Time)
	if !ok {
		return nil
	}
	if suppressed > 0 {
		r = r.Clone()
		r.AddAttrs(slog.Int("suppressed", suppressed))
	}
	return t.Handler.Handle(ctx, r)
}

func (t throttle) WithAttrs(attrs []slog.Attr) slog.Handler {
	return throttle{t.Handler.WithAttrs(attrs), t.limiter}
}

func (t throttle) WithGroup(name string) slog.Handler {
	return throttle{t.Handler.WithGroup(name), t.limiter}
}
