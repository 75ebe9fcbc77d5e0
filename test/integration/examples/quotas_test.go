//go:build programs

package examples

import (
	"fmt"
	"maps"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/integration/internal/postgres"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

const secret = "5d1e8a7c40b3f6925e0c7d8b1a4f3e62c9b07a15d8e4f2360b9c5a7e1d3f8c40"

// Three replicas sell plans. After each step the export equals what the clients have counted, and in
// the end each notice has been sent once.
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
	s.sendRounds(15)
	s.wantBooks("the upgrade")

	if r, err := post(s.replicas[0].admin()+"reset", "rule=quota&field:customer=forgiven"); err != nil || r.StatusCode != http.StatusOK {
		t.Fatalf("POST /reset = %v, %v; want status 200", r, err)
	}
	s.used["forgiven"] = 0
	s.sendRounds(5)
	s.wantBooks("the reset")
	var highest int64
	setup.Must(t, s.db.QueryRow(t.Context(), "SELECT highest FROM usage WHERE customer = 'forgiven'").Scan(&highest))
	if highest < 800 {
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

// The import names each line that it can't use, and goes on with the others.
func TestQuotasImportsWhatItCan(t *testing.T) {
	bind := program.FreeAddress(t)
	r := start(t, "quotas", []string{"SHOAL_BIND=" + bind})
	r.awaitReady(t)
	now := time.Now().Format(time.RFC3339)
	badLines := []string{"nobody,1," + now, "globex,many," + now, "globex,1,today", "globex,1,2020-01-17T09:30:00Z"}

	cmd := command(t, "quotas", []string{"SHOAL_BIND=" + program.FreeAddress(t), "SHOAL_SEEDS=" + bind}, "import")
	cmd.Stdin = strings.NewReader("\ufeffacme, 600, " + now + "\r\n" + strings.Join(badLines, "\r\n") + "\r\nacme, 700, " + now)
	_, err := program.Output(cmd)
	if err != nil && strings.Contains(err.Error(), "acme") {
		t.Errorf("the import ended with %v, want no error about acme", err)
	}
	for _, line := range badLines {
		if err == nil || !strings.Contains(err.Error(), line+": ") {
			t.Errorf("the import ended with %v, want an error about %s", err, line)
		}
	}
	for key, want := range map[string]string{"acme-key": "700 of 1000 ", "globex-key": "0 of 100000 ", "acme": "Send a valid key"} {
		if page, err := get(r.listen+"/usage", "X-API-Key", key); err != nil || !strings.HasPrefix(page.body, want) {
			t.Errorf("GET /usage with the key %s = %q, %v; want %q", key, page.body, err, want)
		}
	}
}

// A shop is a cluster of the example quotas, with its database and its clients.
type shop struct {
	t        *testing.T
	db       *pgx.Conn
	env      []string
	binds    []string   // not yet used
	replicas []*replica // get the traffic
	started  []*replica
	rounds   int

	mu   sync.Mutex       // guards used during a round
	used map[string]int64 // the old limiter's count of each customer, plus the responses with status 200
}

func newShop(t *testing.T) *shop {
	url := postgres.New(t).URL("root")
	db, err := pgx.Connect(t.Context(), url)
	setup.Must(t, err)
	s := &shop{t: t, db: db, binds: program.FreeAddresses(t, 10), used: map[string]int64{}}
	s.env = []string{"DATABASE_URL=" + url, "SHOAL_SEEDS=" + strings.Join(s.binds, ","), "SHOAL_CLUSTER=api/test", "SHOAL_SECRET=" + secret}
	schema, err := os.ReadFile(sourceDir + "/quotas/schema.sql")
	setup.Must(t, err)
	s.execute(string(schema))
	return s
}

func (s *shop) execute(statement string, args ...any) {
	s.t.Helper()
	_, err := s.db.Exec(s.t.Context(), statement, args...)
	setup.Must(s.t, err)
}

func (s *shop) addCustomer(id, plan string, oldCount int64) {
	s.execute("INSERT INTO customers VALUES ($1, $2, sha256($3))", id, plan, []byte("key of "+id))
	s.used[id] = oldCount
}

// nextEnv returns the settings of one more process.
func (s *shop) nextEnv() []string {
	bind := s.binds[0]
	s.binds = s.binds[1:]
	return append(slices.Clone(s.env), "SHOAL_BIND="+bind)
}

func (s *shop) join() *replica {
	r := start(s.t, "quotas", s.nextEnv(), "-export-every", "200ms")
	s.started = append(s.started, r)
	return r
}

func (s *shop) awaitReady() {
	for _, r := range s.replicas {
		r.awaitReady(s.t)
	}
}

func (s *shop) stopAll() {
	for _, r := range s.replicas {
		r.Signal(syscall.SIGTERM)
	}
	for _, r := range s.replicas {
		setup.Must(s.t, r.Wait())
	}
}

func (s *shop) importCounts() {
	var lines strings.Builder
	for id, used := range s.used {
		fmt.Fprintf(&lines, "%s,%d,%s\n", id, used, time.Now().Format(time.RFC3339))
	}
	cmd := command(s.t, "quotas", s.nextEnv(), "import")
	cmd.Stdin = strings.NewReader(lines.String())
	program.Must(s.t, cmd)
}

// sendRounds lets all customers send a request at once, n times. Every fifth round causes server errors.
func (s *shop) sendRounds(n int) {
	for range n {
		s.rounds++
		path, served := "/search", http.StatusOK
		if s.rounds%5 == 0 {
			path, served = "/fail", http.StatusInternalServerError
		}
		var requests sync.WaitGroup
		for i, id := range slices.Sorted(maps.Keys(s.used)) {
			url := s.replicas[(s.rounds+i)%len(s.replicas)].listen + path
			requests.Go(func() {
				r, err := get(url, "X-API-Key", "key of "+id, "X-Forwarded-For", fmt.Sprint("203.0.113.", i))
				if err != nil || r.StatusCode != served && r.StatusCode != http.StatusTooManyRequests {
					s.t.Errorf("GET %s as %s = %v, %v; want status %d or 429", url, id, r, err, served)
				} else if r.StatusCode == http.StatusOK {
					s.mu.Lock()
					defer s.mu.Unlock()
					s.used[id]++
				}
			})
		}
		requests.Wait()
	}
}

// sendUntil sends requests until check returns nil.
func (s *shop) sendUntil(check func() error) {
	s.t.Helper()
	program.Await(s.t, func() error {
		s.sendRounds(1)
		return check()
	})
}

// wantBooks waits until the export equals the clients' own count.
func (s *shop) wantBooks(step string) {
	s.t.Helper()
	program.Await(s.t, func() error {
		var exported map[string]int64
		setup.Must(s.t, s.db.QueryRow(s.t.Context(), "SELECT json_object_agg(customer, used) FROM usage").Scan(&exported))
		if !maps.Equal(exported, s.used) {
			return fmt.Errorf("after %s, the export is\n%v, want\n%v", step, exported, s.used)
		}
		return nil
	})
	s.t.Logf("after %s: %v", step, s.used)
}

// awaitNotices waits until all replicas together have sent exactly these notices, each a customer and a quota.
func (s *shop) awaitNotices(want ...string) {
	s.t.Helper()
	var sent []string
	program.AwaitTrue(s.t, fmt.Sprint("the notices ", want), func() bool {
		sent = nil
		for _, r := range s.started {
			for _, m := range regexp.MustCompile(`notice to (\w+):.* (\d+)\n`).FindAllStringSubmatch(r.Stderr.String(), -1) {
				sent = append(sent, m[1]+" "+m[2])
			}
		}
		return len(sent) >= len(want)
	})
	if slices.Sort(sent); !slices.Equal(sent, want) {
		s.t.Errorf("the notices are %q, want %q", sent, want)
	}
}
