//go:build programs

package storage

import (
	"database/sql"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"testing"

	_ "github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
	_ "github.com/lib/pq"

	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/integration/internal/postgres"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// pgxPool stands for a *sql.DB that borrows its connections from pgx's own pool.
const pgxPool = "pgxpool"

func connect(t *testing.T, driver, source string) *sql.DB {
	t.Helper()
	if driver == pgxPool {
		return connectPool(t, source)
	}
	db, err := sql.Open(driver, source)
	setup.Must(t, err)
	t.Cleanup(func() { db.Close() })
	return db
}

func connectPool(t *testing.T, source string) *sql.DB {
	t.Helper()
	pool, err := pgxpool.New(t.Context(), source)
	setup.Must(t, err)
	t.Cleanup(pool.Close)
	db := stdlib.OpenDBFromPool(pool)
	t.Cleanup(func() { db.Close() })
	return db
}

func execute(t *testing.T, db *sql.DB, statements ...string) {
	t.Helper()
	for _, statement := range statements {
		_, err := db.ExecContext(t.Context(), statement)
		setup.Must(t, err)
	}
}

// startPgBouncer starts a pooler in transaction mode, and returns its URL. With only one server
// connection, all clients meet on it.
func startPgBouncer(t *testing.T, p *postgres.Server) (url string) {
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
`, p.Dir)
	setup.Must(t, os.WriteFile(filepath.Join(p.Dir, "pgbouncer.ini"), []byte(config), 0o644))
	program.Start(t, p.Command("pgbouncer", "pgbouncer.ini"))
	url = p.URL("root") + "&port=6432" // only names the socket
	program.Await(t, connect(t, "pgx", url).Ping)
	return url
}

// startMariaDB starts a server with the database "app", and returns its address for the driver.
func startMariaDB(t *testing.T) (address string) {
	me, err := user.Current()
	setup.Must(t, err)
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
