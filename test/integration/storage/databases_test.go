//go:build programs

package storage

import (
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"sync"
	"testing"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/sqlstorage"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/integration/internal/postgres"
)

func TestPostgreSQL(t *testing.T) {
	server := postgres.New(t)
	execute(t, connect(t, "pgx", server.URL("root")), "CREATE USER service", "REVOKE CREATE ON SCHEMA public FROM PUBLIC")
	for _, driver := range []string{"pgx", pgxPool, "postgres"} {
		t.Run(driver, func(t *testing.T) {
			db := connect(t, driver, server.URL("root"))
			testDatabase(t, db, sqlstorage.PostgreSQL)
			testFewRights(t, db, connect(t, driver, server.URL("service")), sqlstorage.PostgreSQL)

			// A service starts for the first time during an outage.
			server.Crash()
			s, err := sqlstorage.Open(t.Context(), connect(t, driver, server.URL("root")), sqlstorage.PostgreSQL, "api")
			setup.Must(t, err)
			if _, err := s.Load(t.Context(), "blob"); err == nil || errors.Is(err, fs.ErrNotExist) {
				t.Errorf("an outage looks like a missing blob: %v", err)
			}
			server.Start()
			testRestart(t, s)
			execute(t, connect(t, driver, server.URL("root")), dropTable)
		})
	}
}

func TestMariaDB(t *testing.T) {
	address := startMariaDB(t)
	db := connect(t, "mysql", "root@"+address)
	testDatabase(t, db, sqlstorage.MySQL)
	execute(t, db, "CREATE USER service", "GRANT SELECT ON app.* TO service")
	testFewRights(t, db, connect(t, "mysql", "service@"+address), sqlstorage.MySQL)
	testReadOnlyConnection(t, db)
}

const dropTable = "DROP TABLE shoal_snapshots"

// testDatabase lets several replicas create the table at once, and runs the suite.
func testDatabase(t *testing.T, db *sql.DB, dialect sqlstorage.Dialect) {
	var replicas sync.WaitGroup
	for range 8 {
		replicas.Go(func() {
			if _, err := sqlstorage.Open(t.Context(), db, dialect, "api"); err != nil {
				t.Error(err)
			}
		})
	}
	replicas.Wait()
	runSuite(t, func(t *testing.T, namespace string) cluster.Storage {
		s, err := sqlstorage.Open(t.Context(), db, dialect, namespace)
		setup.Must(t, err)
		return s
	})
	t.Run("dropped table", func(t *testing.T) { testDroppedTable(t, db, dialect) })
	t.Run("dump of another environment", func(t *testing.T) { testOtherEnvironment(t, db, dialect) })
	execute(t, db, dropTable)
}

// testFewRights follows the advice for a user who may not create tables.
func testFewRights(t *testing.T, admin, service *sql.DB, dialect sqlstorage.Dialect) {
	_, err := sqlstorage.Open(t.Context(), service, dialect, "api")
	if !strings.HasSuffix(fmt.Sprint(err), dialect.Schema()) {
		t.Fatalf("the error lacks the statement: %v", err)
	}
	execute(t, admin, dialect.Schema(), "GRANT SELECT, INSERT, UPDATE, DELETE ON shoal_snapshots TO service")
	s, err := sqlstorage.Open(t.Context(), service, dialect, "api")
	setup.Must(t, err)
	testBlobs(t, s)
	execute(t, admin, dropTable)
}
