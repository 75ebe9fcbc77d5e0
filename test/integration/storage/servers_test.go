//go:build programs

package storage

import (
	"database/sql"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"syscall"
	"testing"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"
	_ "github.com/lib/pq"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

func connect(t *testing.T, driver, source string) *sql.DB {
	t.Helper()
	db, err := sql.Open(driver, source)
	must(t, err)
	t.Cleanup(func() { db.Close() })
	return db
}

func execute(t *testing.T, db *sql.DB, statements ...string) {
	t.Helper()
	for _, statement := range statements {
		_, err := db.ExecContext(t.Context(), statement)
		must(t, err)
	}
}

// postgres is a PostgreSQL server in a temporary directory, without a network port.
type postgres struct {
	t       *testing.T
	dir     string
	user    *syscall.Credential // nil for that of the test
	process *program.Process
}

func newPostgres(t *testing.T) *postgres {
	dir, err := os.MkdirTemp("", "postgres") // another user couldn't enter t.TempDir
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	p := &postgres{t: t, dir: dir}
	if os.Geteuid() == 0 { // PostgreSQL refuses to run as root
		const nobody = 65534
		p.user = &syscall.Credential{Uid: nobody, Gid: nobody}
		must(t, os.Chown(dir, nobody, nobody))
	}
	program.Must(t, p.command("initdb", "-D", "data", "--username=root", "--auth=trust", "--no-sync", "--no-locale"))
	p.start()
	return p
}

func (p *postgres) command(name string, args ...string) *exec.Cmd {
	if debian, _ := filepath.Glob("/usr/lib/postgresql/*/bin/" + name); len(debian) > 0 {
		name = debian[0]
	}
	cmd := exec.Command(name, args...)
	cmd.Dir, cmd.SysProcAttr = p.dir, &syscall.SysProcAttr{Credential: p.user}
	return cmd
}

func (p *postgres) start() {
	p.process = program.Start(p.t, p.command("postgres", "-D", "data", "-k", p.dir, "--listen_addresses=", "--fsync=off"))
	p.t.Cleanup(p.crash) // SIGKILL would leave its children and its shared memory behind
	program.Await(p.t, connect(p.t, "pgx", p.url("root")).Ping)
}

// crash ends the server without a checkpoint.
func (p *postgres) crash() { must(p.t, p.process.Stop(syscall.SIGQUIT)) }

// restartAsStandby makes the server read-only.
func (p *postgres) restartAsStandby() {
	p.crash()
	must(p.t, os.WriteFile(p.dir+"/data/standby.signal", nil, 0o644))
	p.start()
}

func (p *postgres) url(user string) string {
	return "postgres://" + user + "@/postgres?sslmode=disable&host=" + p.dir
}

// startPgBouncer starts a pooler in transaction mode, and returns its URL. With only one server
// connection, all clients meet on it.
func (p *postgres) startPgBouncer() (url string) {
	config := fmt.Sprintf(`[databases]
postgres = host=%[1]s user=root
[pgbouncer]
unix_socket_dir = %[1]s
listen_port = 6432
auth_type = any
pool_mode = transaction
default_pool_size = 1
server_login_retry = 1
ignore_startup_parameters = extra_float_digits
`, p.dir)
	must(p.t, os.WriteFile(filepath.Join(p.dir, "pgbouncer.ini"), []byte(config), 0o644))
	program.Start(p.t, p.command("pgbouncer", "pgbouncer.ini"))
	url = p.url("root") + "&port=6432" // only names the socket
	program.Await(p.t, connect(p.t, "pgx", url).Ping)
	return url
}

// startMariaDB starts a server with the database "app", and returns its address for the driver.
func startMariaDB(t *testing.T) (address string) {
	me, err := user.Current()
	must(t, err)
	dir := t.TempDir()
	options := []string{"--no-defaults", "--user=" + me.Username, "--datadir=" + dir + "/data", "--tmpdir=" + dir}
	program.Must(t, exec.Command("mariadb-install-db", append(options, "--auth-root-authentication-method=normal", "--skip-test-db", "--skip-name-resolve")...))
	program.Start(t, exec.Command("mariadbd", append(options, "--socket="+dir+"/socket", "--skip-networking")...))
	address = "unix(" + dir + "/socket)/"
	db := connect(t, "mysql", "root@"+address)
	program.Await(t, db.Ping)
	execute(t, db, "CREATE DATABASE app")
	return address + "app"
}
