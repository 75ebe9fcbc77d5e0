//go:build programs

package storage

import (
	"database/sql"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/sqlstorage"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/integration/internal/postgres"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// All idle connections of the service's pool are closed from the other end, while the database is
// healthy. The next use of the storage succeeds, whatever it is.
func TestClosedIdleConnections(t *testing.T) {
	server := postgres.New(t)
	admin := connect(t, "pgx", server.URL("root"))
	execute(t, admin, "CREATE USER service SUPERUSER")
	proxy := startProxy(t, server)
	terminate := func(t *testing.T) {
		program.AwaitTrue(t, "the service's connections to end", func() bool {
			var running int
			setup.Must(t, admin.QueryRow("SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE usename = 'service'").Scan(&running))
			return running == 0
		})
	}
	for _, fault := range []struct {
		name, url string
		closeAll  func(*testing.T)
	}{
		{"the server closes sockets", server.URL("service"), terminate},
		{"the server closes TCP connections", proxy.url("service"), terminate},
		{"a proxy resets TCP connections", proxy.url("service"), func(*testing.T) { proxy.resetAll() }},
	} {
		for _, driver := range []string{"pgx", "postgres"} {
			for _, idle := range []int{1, 25} {
				t.Run(fmt.Sprintf("%s/%s/%d", fault.name, driver, idle), func(t *testing.T) {
					execute(t, admin, "DROP TABLE IF EXISTS shoal_snapshots")
					db := connect(t, driver, fault.url)
					testUsesAfter(t, db, func() {
						fillPool(t, db, idle)
						fault.closeAll(t)
					})
				})
			}
		}
	}
}

// testUsesAfter causes a fault before each kind of use of a storage.
func testUsesAfter(t *testing.T, db *sql.DB, fault func()) {
	fault()
	s := open(t, db, sqlstorage.PostgreSQL)
	execute(t, db, "SELECT FROM shoal_snapshots") // Open has created the table
	fault()
	setup.Must(t, s.Save(t.Context(), "blob", nil))
	fault()
	wantNames(t, s, "blob") // List checks the table first
	setup.Must(t, s.Delete(t.Context(), "blob"))

	node, _ := startAndTake(t, cluster.Config{Snapshots: s})
	fault()
	setup.Must(t, node.Close())
	if _, left := startAndTake(t, cluster.Config{Snapshots: s}); left != 40 {
		t.Errorf("%d tokens are left after a restart, want 40", left)
	}
}

// fillPool leaves n idle connections in a pool.
func fillPool(t *testing.T, db *sql.DB, n int) {
	db.SetMaxIdleConns(n)
	for range n {
		conn, err := db.Conn(t.Context())
		setup.Must(t, err)
		defer conn.Close() // only at the end, so that all connections differ
	}
}

// The service holds the pool's only connection while it is closed, and returns it to a waiting Save.
func TestClosedConnectionOfAFullPool(t *testing.T) {
	proxy := startProxy(t, postgres.New(t))
	for _, driver := range []string{"pgx", "postgres"} {
		t.Run(driver, func(t *testing.T) {
			db := connect(t, driver, proxy.url("root"))
			db.SetMaxOpenConns(1)
			s := open(t, db, sqlstorage.PostgreSQL)
			held, err := db.Conn(t.Context())
			setup.Must(t, err)
			proxy.resetAll()
			saved := make(chan error, 1)
			go func() { saved <- s.Save(t.Context(), "blob", nil) }()
			program.AwaitTrue(t, "Save to wait for a connection", func() bool { return db.Stats().WaitCount > 0 })
			setup.Must(t, held.Close())
			setup.Must(t, <-saved)
		})
	}
}

// A start tries to connect only once. Each further attempt could wait for a timeout of the driver, or
// count as another failed login.
func TestFailedConnectionIsNotRepeated(t *testing.T) {
	server := postgres.New(t)
	execute(t, connect(t, "pgx", server.URL("root")), "CREATE USER service PASSWORD 'right'")
	setup.Must(t, os.WriteFile(server.Dir+"/data/pg_hba.conf", []byte("local all root trust\nlocal all service password\n"), 0o600))
	server.Crash()
	server.Start()
	proxy := startProxy(t, server)
	for _, driver := range []string{"pgx", "postgres"} {
		for name, tt := range map[string]struct{ url, want string }{
			"a wrong password":   {proxy.url("service:wrong"), "password authentication failed"},
			"a missing database": {strings.Replace(proxy.url("root"), "/postgres?", "/typo?", 1), `"typo" does not exist`},
		} {
			t.Run(driver+"/"+name, func(t *testing.T) {
				before := proxy.accepted()
				s := open(t, connect(t, driver, tt.url), sqlstorage.PostgreSQL)
				if attempts := proxy.accepted() - before; attempts != 1 {
					t.Errorf("Open made %d connections, want 1", attempts)
				}
				if _, err := s.List(t.Context()); !strings.Contains(fmt.Sprint(err), tt.want) {
					t.Errorf("List() = %v, want an error with %q", err, tt.want)
				}
			})
		}
	}
}

// An error on a working connection costs the service no other connection.
func TestStandbyKeepsIdleConnections(t *testing.T) {
	server := postgres.New(t)
	execute(t, connect(t, "pgx", server.URL("root")), sqlstorage.PostgreSQL.Schema())
	server.RestartAsStandby()
	db := connect(t, "postgres", server.URL("root")) // on a standby, lib/pq fails to begin the transaction
	s := open(t, db, sqlstorage.PostgreSQL)
	fillPool(t, db, 25)
	if err := s.Save(t.Context(), "blob", nil); !strings.Contains(fmt.Sprint(err), "during recovery") {
		t.Errorf("Save() = %v, want the standby's error", err)
	}
	if idle := db.Stats().Idle; idle != 24 {
		t.Errorf("%d of 25 idle connections are left, want 24", idle)
	}
}
