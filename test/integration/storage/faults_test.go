//go:build programs

package storage

import (
	"crypto/rand"
	"database/sql"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/sqlstorage"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/integration/internal/postgres"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

func open(t *testing.T, db *sql.DB, dialect sqlstorage.Dialect) cluster.Storage {
	s, err := sqlstorage.Open(t.Context(), db, dialect, t.Name())
	setup.Must(t, err)
	return s
}

// startAndTake starts a standalone replica, and takes 30 tokens of 100.
func startAndTake(t *testing.T, config cluster.Config) (node *cluster.Node, left int64) {
	node, err := cluster.Start(t.Context(), config)
	setup.Must(t, err)
	t.Cleanup(func() { _ = node.Close() })
	d, err := node.Take(t.Context(), bucket.MustRule("quota", "100/720h fixed"), "alice", 30)
	setup.Must(t, err)
	return node, d.Remaining
}

// A migration drops the table under a running replica.
func testDroppedTable(t *testing.T, db *sql.DB, dialect sqlstorage.Dialect) {
	s := open(t, db, dialect)
	execute(t, db, dropTable)
	if names, err := s.List(t.Context()); len(names) > 0 || err != nil {
		t.Errorf("a dropped table lists %v, %v", names, err)
	}

	startAndTake(t, cluster.Config{Snapshots: s})
	execute(t, db, dropTable)
	program.AwaitTrue(t, "the secret and a snapshot", func() bool {
		var secrets, all int
		err := db.QueryRow("SELECT count(CASE WHEN name = 'shoal-secret' THEN 1 END), count(*) FROM shoal_snapshots").Scan(&secrets, &all)
		return err == nil && secrets == 1 && all > 1
	})
	if _, left := startAndTake(t, cluster.Config{Snapshots: open(t, db, dialect)}); left != 40 {
		t.Errorf("%d tokens are left, want 40", left)
	}
}

// After a failover of MariaDB, the pool's connection is read-only, and a new one isn't.
func testReadOnlyConnection(t *testing.T, db *sql.DB) {
	db.SetMaxOpenConns(1)
	defer db.SetMaxOpenConns(0)
	s := open(t, db, sqlstorage.MySQL)
	execute(t, db, "SET SESSION TRANSACTION READ ONLY")
	if s.Save(t.Context(), "blob", nil) == nil {
		t.Error("the connection isn't read-only")
	}
	setup.Must(t, s.Save(t.Context(), "blob", nil))
}

// The database's name leads to a standby for a while. Connections to it stay open afterwards.
func TestSavingResumesAfterAStandby(t *testing.T) {
	primary, standby := postgres.New(t), postgres.New(t)
	execute(t, connect(t, "pgx", standby.URL("root")), sqlstorage.PostgreSQL.Schema())
	standby.RestartAsStandby()
	for _, driver := range []string{"pgx", pgxPool, "postgres"} {
		t.Run(driver, func(t *testing.T) {
			name := postgres.Server{Dir: primary.Dir + "/" + driver}
			setup.Must(t, os.Symlink(standby.Dir, name.Dir))
			s := open(t, connect(t, driver, name.URL("root")), sqlstorage.PostgreSQL)
			if s.Save(t.Context(), "blob", nil) == nil {
				t.Error("the standby isn't read-only")
			}
			wantNames(t, s)
			setup.Must(t, os.Remove(name.Dir))
			setup.Must(t, os.Symlink(primary.Dir, name.Dir))
			_ = s.Save(t.Context(), "blob", nil) // may still get the old connection
			setup.Must(t, s.Save(t.Context(), "blob", nil))
		})
	}
}

// Staging starts with a dump of production's database, and the same namespace.
func testOtherEnvironment(t *testing.T, db *sql.DB, dialect sqlstorage.Dialect) {
	s := open(t, db, dialect)
	production, _ := startAndTake(t, cluster.Config{Snapshots: s, DigestKey: []byte(rand.Text())})
	setup.Must(t, production.Close())
	_, err := cluster.Start(t.Context(), cluster.Config{Snapshots: s, DigestKey: []byte(rand.Text())})
	if !strings.Contains(fmt.Sprint(err), "another namespace") {
		t.Errorf("the error lacks the remedy: %v", err)
	}
}

// The server accepts connections, and never answers.
func TestSilentServerHoldsNothingUp(t *testing.T) {
	server, err := net.Listen("tcp", "127.0.0.1:0")
	setup.Must(t, err)
	defer server.Close()
	defer time.AfterFunc(time.Minute, func() { server.Close() }).Stop() // ends calls that hang
	url := fmt.Sprintf("postgres://root@%s/app?sslmode=disable", server.Addr())
	var drivers sync.WaitGroup
	for _, tt := range []struct {
		driver, source string
		dialect        sqlstorage.Dialect
	}{
		{"postgres", url, sqlstorage.PostgreSQL},
		{"pgx", url, sqlstorage.PostgreSQL},
		{"mysql", fmt.Sprintf("root@tcp(%s)/app", server.Addr()), sqlstorage.MySQL},
	} {
		drivers.Go(func() {
			t.Run(tt.driver, func(t *testing.T) {
				var s cluster.Storage
				var node *cluster.Node
				within(t, "Open", 5*time.Second, func() { s = open(t, connect(t, tt.driver, tt.source), tt.dialect) })
				within(t, "Start", 30*time.Second, func() { node, _ = startAndTake(t, cluster.Config{Snapshots: s}) })
				within(t, "Close", 10*time.Second, func() {
					if node.Close() == nil {
						t.Error("Close reports no unsaved changes")
					}
				})
			})
		})
	}
	drivers.Wait()
}

func within(t *testing.T, name string, promised time.Duration, f func()) {
	const busyMachine = 4 * time.Second
	began := time.Now()
	f()
	if took := time.Since(began); took > promised+busyMachine {
		t.Errorf("%s took %v, want %v", name, took, promised)
	}
}
