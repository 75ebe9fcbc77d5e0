package program

import (
	"os/exec"
	"path/filepath"
	"testing"
)

// StartRedis starts a Redis server without a network port, and returns the path of its socket.
func StartRedis(t testing.TB) (socket string) {
	t.Helper()
	socket = filepath.Join(t.TempDir(), "s")
	Start(t, exec.Command("redis-server", "--port", "0", "--unixsocket", socket, "--save", "")).Printed("(?i)(ready to accept)")
	return socket
}
