package cluster

import (
	"context"
	"io"
	"log/slog"
	"strings"

	"google.golang.org/grpc/grpclog"

	"github.com/shoal-dev/shoal/internal/bounded"
)

// GRPCLogger returns a logger for gRPC that writes to l. Install the logger in main, before any
// connection is opened:
//
//	grpclog.SetLoggerV2(cluster.GRPCLogger(slog.Default()))
//
// gRPC has one logger for the whole process, so a node doesn't replace the logger. By default gRPC
// writes its errors to standard error. Config.Log receives the important events in any case.
//
// gRPC's errors are logged at level Warn, its warnings at Info, and its other messages at Debug,
// since a broken connection is normal in a cluster. Identical messages are limited like those of
// Config.Log.
func GRPCLogger(l *slog.Logger) grpclog.LoggerV2 {
	return grpclog.NewLoggerV2(grpcLog{throttled(l)}, io.Discard, io.Discard) // the first writer gets all levels
}

// grpcLog turns lines such as "2026/01/02 15:04:05 WARNING: ..." into records.
type grpcLog struct{ log *slog.Logger }

func (g grpcLog) Write(line []byte) (int, error) {
	levels := map[string]slog.Level{"INFO": slog.LevelDebug, "WARNING": slog.LevelInfo, "ERROR": slog.LevelWarn, "FATAL": slog.LevelError}
	head, text, _ := strings.Cut(string(line), ": ")
	severity := head[strings.LastIndex(head, " ")+1:]
	g.log.Log(context.Background(), levels[severity], "grpc: "+bounded.Text(strings.TrimSpace(text)))
	return len(line), nil
}
