package program

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// NginxCommand writes a configuration into dir, and returns the command line that runs nginx with it
// in the foreground. servers is the content of the block http.
func NginxCommand(t testing.TB, dir, servers string) []string {
	t.Helper()
	return NginxCommandFor(t, dir, "worker_rlimit_nofile 4096;\nevents { worker_connections 2048; }\nhttp {\nclient_max_body_size 10m;\n"+servers+"}\n")
}

// NginxCommandFor is like NginxCommand, but takes a whole configuration. It only adds the settings that keep
// nginx and its files within the test.
func NginxCommandFor(t testing.TB, dir, config string) []string {
	t.Helper()
	http := "http {\naccess_log off;\n"
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		http += kind + "_temp_path " + dir + ";\n"
	}
	// Only root can choose a user, and nginx then insists on one that exists.
	config = "user root;\ndaemon off;\npid nginx.pid;\n" + strings.Replace(config, "http {\n", http, 1)
	path := filepath.Join(dir, "nginx.conf")
	if err := os.WriteFile(path, []byte(config), 0o644); err != nil {
		t.Fatal(err)
	}
	return []string{"nginx", "-e", "stderr", "-p", dir, "-c", path}
}
