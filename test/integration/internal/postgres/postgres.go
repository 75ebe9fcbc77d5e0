//go:build programs

// Package postgres runs a real PostgreSQL for the integration tests.
package postgres

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// Server is a PostgreSQL server in a temporary directory, without a network port.
type Server struct {
	Dir string // has its socket, and the directory "data"

	t       *testing.T
	user    *syscall.Credential // nil for that of the test
	process *program.Process
}

// New starts a server whose superuser is "root". The end of the test stops it.
func New(t *testing.T) *Server {
	s := &Server{t: t}
	var err error
	s.Dir, err = os.MkdirTemp("", "postgres") // another user couldn't enter t.TempDir
	s.must(err)
	t.Cleanup(func() { os.RemoveAll(s.Dir) })
	if os.Geteuid() == 0 { // PostgreSQL refuses to run as root
		const nobody = 65534
		s.user = &syscall.Credential{Uid: nobody, Gid: nobody}
		s.must(os.Chown(s.Dir, nobody, nobody))
	}
	program.Must(t, s.Command("initdb", "-D", "data", "--username=root", "--auth=trust", "--no-sync", "--no-locale"))
	s.Start()
	return s
}

// Command returns a command that runs in the server's directory, as its user.
func (s *Server) Command(name string, args ...string) *exec.Cmd {
	if debian, _ := filepath.Glob("/usr/lib/postgresql/*/bin/" + name); len(debian) > 0 {
		name = debian[0]
	}
	cmd := exec.Command(name, args...)
	cmd.Dir, cmd.SysProcAttr = s.Dir, &syscall.SysProcAttr{Credential: s.user}
	return cmd
}

// Start starts the server again after a crash, and waits until it answers.
func (s *Server) Start() {
	s.process = program.Start(s.t, s.Command("postgres", "-D", "data", "-k", s.Dir, "--listen_addresses=", "--fsync=off"))
	s.t.Cleanup(s.Crash) // SIGKILL would leave its children and its shared memory behind
	program.Await(s.t, func() error {
		conn, err := pgx.Connect(s.t.Context(), s.URL("root"))
		if err != nil {
			return err
		}
		return conn.Close(s.t.Context())
	})
}

// Crash ends the server without a checkpoint.
func (s *Server) Crash() { s.must(s.process.Stop(syscall.SIGQUIT)) }

// RestartAsStandby makes the server read-only.
func (s *Server) RestartAsStandby() {
	s.Crash()
	s.must(os.WriteFile(s.Dir+"/data/standby.signal", nil, 0o644))
	s.Start()
}

// URL returns the connection string for a user.
func (s *Server) URL(user string) string {
	return "postgres://" + user + "@/postgres?sslmode=disable&host=" + s.Dir
}

func (s *Server) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}
