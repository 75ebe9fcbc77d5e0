//go:build programs

package examples

import (
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// Three replicas sell plans. After each step the export equals what the clients have counted, and in
// the end each notice has been stored once.
func TestQuotasKeepsExactBooks(t *testing.T) {
	s := newShop(t)
	s.addCustomer("exhausted", "free", 995)
	s.addCustomer("forgiven", "free", 795)
	s.addCustomer("growing", "free", 79995)
	for i := range 12 { // enough that each replica owns some
		s.addCustomer(fmt.Sprint("steady", i), "gold", 0)
	}
	s.replicas = []*replica{s.join(), s.join(), s.join()}
	s.awaitReady()

	s.importCounts()
	s.wantBooks("the import")

	s.sendRounds(15)
	s.wantBooks("the first traffic")
	if s.used["exhausted"] != 1000 || s.used["growing"] != 79995 {
		t.Errorf("the clients have counted %v, want nothing beyond the quota of 1,000", s.used)
	}
	s.awaitNotices("exhausted 1000", "forgiven 1000", "growing 1000")

	s.execute("UPDATE customers SET plan = 'gold' WHERE id = 'growing'")
	s.sendUntilServed("growing", 80000)
	s.wantBooks("the upgrade")

	if r, err := post(s.replicas[0].admin()+"reset", "rule=quota&field:customer=forgiven"); err != nil || r.StatusCode != http.StatusOK {
		t.Fatalf("POST /reset = %v, %v; want status 200", r, err)
	}
	s.used["forgiven"] = 0
	s.sendRounds(5)
	s.wantBooks("the reset")
	if highest := s.count("SELECT highest FROM usage WHERE customer = 'forgiven'"); highest < 800 {
		t.Errorf("the highest count is %d after the reset, want the one before it", highest)
	}

	for range 3 {
		next, old := s.join(), s.replicas[0]
		s.sendUntil(next.checkReady)
		s.replicas = append(s.replicas[1:], next)
		old.Signal(syscall.SIGTERM)
		s.sendUntil(old.checkEnded)
		setup.Must(t, old.Wait())
	}
	s.wantBooks("the rolling deploy")

	s.sendRounds(5) // only Close saves these
	s.stopAll()
	s.execute("DELETE FROM usage") // so that the next export must come from the snapshots
	s.replicas = []*replica{s.join(), s.join(), s.join()}
	s.awaitReady()
	s.sendRounds(5)
	s.wantBooks("the restart of all")

	s.stopAll()
	s.awaitNotices("exhausted 1000", "forgiven 1000", "growing 1000", "growing 100000")
}

// The cluster loses its counts, and the command of docs/usage.md imports them from the export.
func TestQuotasRestoresFromTheExport(t *testing.T) {
	s := newShop(t)
	s.addCustomer("acme", "free", 700)
	s.replicas = []*replica{s.join()}
	s.awaitReady()
	s.importCounts()
	s.wantBooks("the import")

	s.stopAll()
	s.execute("DELETE FROM shoal_snapshots")
	s.replicas = []*replica{s.join()}
	s.awaitReady()
	s.used["acme"] = 0
	s.wantBooks("the loss")

	page, err := os.ReadFile("../../../docs/usage.md")
	setup.Must(t, err)
	query := regexp.MustCompile(`psql "\$DATABASE_URL" --csv -t -c "(.*)" \| go run \. import`).FindSubmatch(page)
	if query == nil {
		t.Fatal("docs/usage.md has no command that imports the export")
	}
	s.importFile(program.Must(t, s.server.Command("psql", s.server.URL("root"), "--csv", "-t", "-c", string(query[1]))))
	s.used["acme"] = 700
	s.wantBooks("the second import")
}

// A customer is upgraded after the export has read the quota, and before it has saved the reading.
func TestQuotasDropsAStaleReading(t *testing.T) {
	s := newShop(t)
	s.addCustomer("acme", "free", 900)
	s.replicas = []*replica{s.join()}
	s.awaitReady()
	s.importCounts()
	s.awaitNotices("acme 1000")

	s.execute("BEGIN; LOCK usage")
	program.AwaitTrue(t, "the export to wait for the lock", func() bool { return s.count("SELECT count(*) FROM pg_locks WHERE NOT granted") > 0 })
	s.execute("UPDATE customers SET plan = 'gold'; DELETE FROM usage; DELETE FROM notices; COMMIT")

	s.wantBooks("the upgrade")
	s.awaitNotices()
}

func TestQuotasKeysOfACustomer(t *testing.T) {
	s := newShop(t)
	s.addCustomer("acme", "gold", 0)
	s.execute("INSERT INTO api_keys VALUES (sha256('second key'), 'acme')")
	s.execute("UPDATE customers SET canceled_at = now() + '20 days'") // the keys work until then
	s.replicas = []*replica{s.join()}
	s.awaitReady()
	s.awaitStatus("key of acme", http.StatusOK)

	s.execute("UPDATE api_keys SET revoked_at = now() WHERE hash = sha256('key of acme')")
	s.awaitStatus("key of acme", http.StatusUnauthorized)
	s.awaitStatus("second key", http.StatusOK)

	s.execute("UPDATE customers SET canceled_at = now()")
	s.awaitStatus("second key", http.StatusUnauthorized)
}

// A replica whose database doesn't work never gets ready, so a rolling deploy stops at it. Once the database
// works, the replica starts by itself.
func TestQuotasWaitsForItsDatabase(t *testing.T) {
	s := newShop(t)
	s.execute("CREATE DATABASE empty")
	s.execute("CREATE ROLE reader LOGIN IN ROLE pg_read_all_data")
	wantWaiting := func(url, cause string) *replica {
		t.Helper()
		r := start(t, "quotas", append(s.nextEnv(), "DATABASE_URL="+url))
		program.AwaitTrue(t, "the log to say "+cause, func() bool {
			return regexp.MustCompile(`waiting for the database.*` + cause).MatchString(r.Stderr.String())
		})
		if r.checkReady() == nil {
			t.Errorf("a replica with DATABASE_URL=%s is ready", url)
		}
		return r
	}
	for _, tt := range []struct{ url, cause string }{
		{s.server.URL("nobody"), "role .* does not exist"},
		{strings.Replace(s.server.URL("root"), "/postgres?", "/empty?", 1), "relation .* does not exist"},
	} {
		setup.Must(t, wantWaiting(tt.url, tt.cause).Stop(syscall.SIGTERM))
	}

	s.server.Crash()
	r := wantWaiting(s.server.URL("root"), "failed to connect")
	s.server.Start()
	r.awaitReady(t)
	setup.Must(t, r.Stop(syscall.SIGTERM))

	wantWaiting(s.server.URL("reader"), "permission denied")
}

// While the database doesn't answer, a request gets 503 instead of hanging, and the replica stays ready.
func TestQuotasWithAFrozenDatabase(t *testing.T) {
	s := newShop(t)
	s.addCustomer("acme", "gold", 0)
	s.replicas = []*replica{s.join()}
	s.awaitReady()

	s.execute("BEGIN; LOCK customers")
	s.execute("SET LOCAL idle_in_transaction_session_timeout = '1min'") // ends a request that hangs, and so fails the test
	s.awaitStatus("key of acme", http.StatusServiceUnavailable)
	setup.Must(t, s.replicas[0].checkReady())

	s.execute("COMMIT")
	s.awaitStatus("key of acme", http.StatusOK)
}
