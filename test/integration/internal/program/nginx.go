package program

import (
	"os"
	"path/filepath"
	"testing"
)

// NginxCommand writes a configuration into dir, and returns the command line that runs nginx with it
// in the foreground. servers is the content of the block http.
func NginxCommand(t testing.TB, dir, servers string) []string {
	t.Helper()
	// Only root can choose a user, and nginx then insists on one that exists.
	config := "user root;\ndaemon off;\npid nginx.pid;\nworker_rlimit_nofile 4096;\nevents { worker_connections 2048; }\nhttp {\naccess_log off;\nclient_max_body_size 10m;\n"
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		config += kind + "_temp_path " + dir + ";\n"
	}
	path := filepath.Join(dir, "nginx.conf")
	if err := os.WriteFile(path, []byte(config+servers+"}\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	return []string{"nginx", "-e", "stderr", "-p", dir, "-c", path}
}
