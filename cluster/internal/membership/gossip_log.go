package membership

import (
	"context"
	"log"
	"log/slog"
	"strings"
)

// gossipLogger returns a logger for memberlist that writes to l.
func gossipLogger(l *slog.Logger) *log.Logger { return log.New(gossipLog{l}, "", 0) }

// gossipLog turns the lines of memberlist, such as "[WARN] memberlist: ...", into records of the
// same level. Errors become warnings, because most of them report a single lost peer.
type gossipLog struct{ log *slog.Logger }

func (g gossipLog) Write(line []byte) (int, error) {
	levels := map[string]slog.Level{"[DEBUG]": slog.LevelDebug, "[INFO]": slog.LevelInfo, "[WARN]": slog.LevelWarn, "[ERR]": slog.LevelWarn, "[ERROR]": slog.LevelWarn}
	word, text, _ := strings.Cut(string(line), " ")
	level, ok := levels[word]
	if !ok {
		level, text = slog.LevelInfo, string(line)
	}
	g.log.Log(context.Background(), level, "gossip: "+strings.TrimPrefix(strings.TrimSpace(text), "memberlist: "))
	return len(line), nil
}
