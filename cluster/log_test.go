package cluster

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"
)

func TestEqualMessagesAreLimited(t *testing.T) {
	var out bytes.Buffer
	l := throttled(slog.New(slog.NewTextHandler(&out, nil))).With("a", 1).WithGroup("g")
	start := time.Now()
	log := func(after time.Duration, level slog.Level, message string) string {
		out.Reset()
		if err := l.Handler().Handle(t.Context(), slog.NewRecord(start.Add(after), level, message, 0)); err != nil {
			t.Error(err)
		}
		return out.String()
	}
	passed := 0
	for i := range 50 {
		if log(0, slog.LevelWarn, fmt.Sprint("gossip: line ", i)) != "" {
			passed++
		}
	}
	if passed != logBurst {
		t.Errorf("%d of 50 messages passed, want %d", passed, logBurst)
	}
	if log(0, slog.LevelInfo, "gossip: a line") == "" || log(0, slog.LevelWarn, "view changed") == "" {
		t.Error("a different message was dropped")
	}
	if got := log(999*time.Millisecond, slog.LevelWarn, "gossip: too early"); got != "" {
		t.Errorf("after 0.999 s: logged %q, want nothing", got)
	}
	if got := log(time.Second, slog.LevelWarn, "gossip: next"); !strings.Contains(got, "a=1") || !strings.Contains(got, "suppressed=41") {
		t.Errorf("after 1 s: logged %q, want a=1 and suppressed=41", got)
	}
	if got := log(time.Minute, slog.LevelWarn, "gossip: later"); got == "" || strings.Contains(got, "suppressed") {
		t.Errorf("after 1 min: logged %q, want a message without a suppressed count", got)
	}
}

func TestManyKindsOfMessagesAreLimited(t *testing.T) {
	l, now, passed := &logLimiter{buckets: map[logKind]*logBucket{}}, time.Now(), 0
	for i := range 10 * maxLogKinds {
		if _, ok := l.take(logKind{text: fmt.Sprint(i)}, now); ok {
			passed++
		}
	}
	if len(l.buckets) > maxLogKinds+1 || passed > maxLogKinds+logBurst {
		t.Errorf("%d kinds are kept, and %d messages passed", len(l.buckets), passed)
	}
}

func TestLevelsOfGRPC(t *testing.T) {
	var out bytes.Buffer
	l := GRPCLogger(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug})))
	for want, log := range map[string]func(){
		`level=DEBUG msg="grpc: a b"`: func() { l.Infof("a %s", "b") },
		`level=DEBUG msg="grpc: a"`:   func() { l.Info("a") },
		`level=DEBUG msg="grpc: b c"`: func() { l.Infoln("b", "c") },
		`level=INFO msg="grpc: a b"`:  func() { l.Warningf("a %s", "b") },
		`level=INFO msg="grpc: a"`:    func() { l.Warning("a") },
		`level=INFO msg="grpc: b c"`:  func() { l.Warningln("b", "c") },
		`level=WARN msg="grpc: a b"`:  func() { l.Errorf("a %s", "b") },
		`level=WARN msg="grpc: a"`:    func() { l.Error("a") },
		`level=WARN msg="grpc: b c"`:  func() { l.Errorln("b", "c") },
	} {
		out.Reset()
		log()
		if !strings.Contains(out.String(), want) {
			t.Errorf("GRPCLogger logged %q, want %q", out.String(), want)
		}
	}
	if !l.V(0) || l.V(1) {
		t.Error("messages for developers of gRPC must have verbosity 1 or more")
	}
}

// brokenHandler is a user's log handler that panics.
type brokenHandler struct{ slog.Handler }

func (brokenHandler) Enabled(context.Context, slog.Level) bool  { return true }
func (brokenHandler) Handle(context.Context, slog.Record) error { panic("full disk") }

func TestPanicInUsersLogHandler(t *testing.T) {
	err := throttled(slog.New(brokenHandler{})).Handler().Handle(t.Context(), slog.Record{})
	if err == nil || !strings.Contains(err.Error(), "Config.Log: full disk") {
		t.Errorf("Handle() = %v, want the handler's panic as an error", err)
	}
}

func TestOnlyWarningsGoToTheDefaultLogger(t *testing.T) {
	text := defaultLog(t)
	log := Config{}.withDefaults().Log.With("a", 1)
	log.Info("news")
	log.Warn("trouble")
	if got := text.String(); strings.Contains(got, "news") || !strings.Contains(got, "trouble") {
		t.Errorf("the default logger got %q, want only the warning", got)
	}
}
