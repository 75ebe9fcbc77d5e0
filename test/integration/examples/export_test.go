//go:build programs

package examples

import (
	"fmt"
	"regexp"
	"syscall"
	"testing"

	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// Three replicas export 100,000 idle customers. The round writes nothing, and reads each quota once. The log
// has its time:
//
//	go test -C test/integration -tags programs -count=1 -v -run IdleCustomers ./examples
func TestQuotasExportsIdleCustomers(t *testing.T) {
	const customers, formerlyActive = 100_000, 2000
	s := newShop(t)
	s.execute("ALTER SYSTEM SET shared_preload_libraries = pg_stat_statements")
	s.server.Crash()
	s.server.Start()
	s.connect()
	s.execute("CREATE EXTENSION pg_stat_statements")

	// The first replica exports the empty table, and keeps the turn. So the next round begins when it stops.
	join := func() *replica { return start(t, "quotas", s.nextEnv(), "-export-every", "1h") }
	first := join()
	awaitRound(t, first)
	s.replicas = []*replica{join(), join(), join()}
	s.awaitReady()

	// Some customers were active earlier in the month, and their usage and notices are already stored.
	s.execute("INSERT INTO customers SELECT i::text, 'free' FROM generate_series(1, $1::int) i", customers)
	s.execute(`INSERT INTO usage SELECT i::text, (date_trunc('month', now() AT TIME ZONE 'UTC') + '1 month') AT TIME ZONE 'UTC', 900, 900
		FROM generate_series(1, $1::int) i`, formerlyActive)
	s.execute("INSERT INTO notices SELECT customer, period_end, 1000, used FROM usage")
	for i := range formerlyActive {
		s.used[fmt.Sprint(i+1)] = 900
	}
	s.importCounts()
	s.execute("VACUUM (FREEZE, ANALYZE)") // or a read could write, to clean a page up
	s.execute("SELECT pg_stat_statements_reset()")

	first.Signal(syscall.SIGTERM)
	exported, duration := awaitRound(t, s.replicas...)
	const statistics = `SELECT sum(calls), sum(wal_records), sum(rows) FILTER (WHERE query LIKE 'SELECT id, plan%')
		FROM pg_stat_statements WHERE query LIKE '%FROM customers%'`
	var queries, writes, listed int64
	setup.Must(t, s.db.QueryRow(t.Context(), statistics).Scan(&queries, &writes, &listed))

	t.Logf("the round took %s, with %d queries and %d records in the write-ahead log", duration, queries, writes)
	if exported != fmt.Sprint(customers) || listed != customers {
		t.Errorf("the replicas listed %d customers, and the round exported %s; want %d", listed, exported, customers)
	}
	if writes != 0 || queries > customers/100 {
		t.Errorf("the round made %d writes and %d queries, want no write, and a query for 100 customers at most", writes, queries)
	}
}

// awaitRound waits until one of the replicas has logged a round of the export, and returns its figures.
func awaitRound(t *testing.T, replicas ...*replica) (customers, duration string) {
	t.Helper()
	line := regexp.MustCompile(`exported the usage customers=(\d+) duration=(.+)\n`)
	program.AwaitTrue(t, "a round of the export", func() bool {
		for _, r := range replicas {
			if m := line.FindStringSubmatch(r.Stderr.String()); m != nil {
				customers, duration = m[1], m[2]
				return true
			}
		}
		return false
	})
	return customers, duration
}
