//go:build programs

package storage

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/shoal-dev/shoal/contrib/sqlstorage"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/integration/internal/postgres"
)

// An application and the storage share a pooler. Neither's statements may run with the other's
// arguments.
func TestPoolerMixesNoStatements(t *testing.T) {
	url := startPgBouncer(t, postgres.New(t))
	unprepared := url + "&default_query_exec_mode=exec"
	for name, tt := range map[string]struct{ driver, source string }{
		"pq":                 {"postgres", url},
		"pgx":                {"pgx", unprepared},
		"pgx, describe_exec": {"pgx", url + "&default_query_exec_mode=describe_exec"},
	} {
		t.Run(name, func(t *testing.T) {
			app, db := connect(t, "pgx", unprepared), connect(t, tt.driver, tt.source)
			execute(t, app, "DROP TABLE IF EXISTS orders, shoal_snapshots", "CREATE TABLE orders (customer TEXT, item TEXT)")
			var isDone atomic.Bool
			var application sync.WaitGroup
			ordered := 0
			application.Go(func() {
				for ; !isDone.Load(); ordered++ {
					if _, err := app.Exec("INSERT INTO orders VALUES ($1, $2)", "alice", "book"); err != nil {
						t.Errorf("the application: %v", err)
						return
					}
				}
			})
			for i := range 10 {
				t.Run(fmt.Sprint("start ", i), func(t *testing.T) {
					s, err := sqlstorage.Open(t.Context(), db, sqlstorage.PostgreSQL, "api")
					setup.Must(t, err)
					testConcurrentUse(t, s)
				})
			}
			isDone.Store(true)
			application.Wait()

			var rows int
			setup.Must(t, app.QueryRow("SELECT count(*) FROM orders").Scan(&rows))
			if rows != ordered || ordered == 0 {
				t.Errorf("the application has inserted %d rows, and its table has %d", ordered, rows)
			}
		})
	}
}
