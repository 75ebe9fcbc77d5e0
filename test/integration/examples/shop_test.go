//go:build programs

package examples

import (
	"fmt"
	"maps"
	"net/http"
	"os"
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

// A shop is a cluster of the example quotas, with its database and its clients.
type shop struct {
	t        *testing.T
	server   *postgres.Server
	db       *pgx.Conn
	env      []string
	binds    []string   // not yet used
	replicas []*replica // get the traffic
	rounds   int

	mu   sync.Mutex       // guards used during a round
	used map[string]int64 // the old limiter's count of each customer, plus the responses with status 200
}

func newShop(t *testing.T) *shop {
	s := &shop{t: t, server: postgres.New(t), binds: program.FreeAddresses(t, 10), used: map[string]int64{}}
	s.connect()
	s.env = []string{"DATABASE_URL=" + s.server.URL("root"), "SHOAL_SEEDS=" + strings.Join(s.binds, ","), "SHOAL_CLUSTER=api/test", "SHOAL_SECRET=" + secret}
	schema, err := os.ReadFile(sourceDir + "/quotas/schema.sql")
	setup.Must(t, err)
	s.execute(string(schema))
	return s
}

func (s *shop) connect() {
	var err error
	s.db, err = pgx.Connect(s.t.Context(), s.server.URL("root"))
	setup.Must(s.t, err)
}

// count returns the result of a query that selects one number.
func (s *shop) count(query string) (n int64) {
	s.t.Helper()
	setup.Must(s.t, s.db.QueryRow(s.t.Context(), query).Scan(&n))
	return n
}

func (s *shop) execute(statement string, args ...any) {
	s.t.Helper()
	_, err := s.db.Exec(s.t.Context(), statement, args...)
	setup.Must(s.t, err)
}

func (s *shop) addCustomer(id, plan string, oldCount int64) {
	s.execute("INSERT INTO customers VALUES ($1, $2)", id, plan)
	s.execute("INSERT INTO api_keys VALUES (sha256($1), $2)", []byte("key of "+id), id)
	s.used[id] = oldCount
}

// nextEnv returns the settings of one more process.
func (s *shop) nextEnv() []string {
	bind := s.binds[0]
	s.binds = s.binds[1:]
	return append(slices.Clone(s.env), "SHOAL_BIND="+bind)
}

func (s *shop) join() *replica {
	return start(s.t, "quotas", s.nextEnv(), "-export-every", "200ms")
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
	s.importFile(lines.String())
}

func (s *shop) importFile(text string) {
	cmd := command(s.t, "quotas", s.nextEnv(), "import")
	cmd.Stdin = strings.NewReader(text)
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

// sendUntilServed sends requests until a customer has used that many tokens.
func (s *shop) sendUntilServed(id string, used int64) {
	s.t.Helper()
	program.AwaitTrue(s.t, fmt.Sprint(id, " to use ", used), func() bool {
		s.sendRounds(1)
		return s.used[id] >= used
	})
}

// awaitStatus waits until a search with an API key gets the status.
func (s *shop) awaitStatus(key string, want int) {
	s.t.Helper()
	program.Await(s.t, func() error {
		if r, err := get(s.replicas[0].listen+"/search", "X-API-Key", key); err != nil || r.StatusCode != want {
			return fmt.Errorf("GET /search with %q = %v, %v; want status %d", key, r, err, want)
		}
		return nil
	})
}

// wantBooks waits until the export equals the clients' own count.
func (s *shop) wantBooks(step string) {
	s.t.Helper()
	program.Await(s.t, func() error {
		const query = "SELECT json_object_agg(id, coalesce(used, 0)) FROM customers LEFT JOIN usage ON customer = id"
		var exported map[string]int64
		setup.Must(s.t, s.db.QueryRow(s.t.Context(), query).Scan(&exported))
		if !maps.Equal(exported, s.used) {
			return fmt.Errorf("after %s, the export is\n%v, want\n%v", step, exported, s.used)
		}
		return nil
	})
	s.t.Logf("after %s: %v", step, s.used)
}

// awaitNotices waits until the database has exactly these notices, each a customer and a quota.
func (s *shop) awaitNotices(want ...string) {
	s.t.Helper()
	var stored []string
	program.AwaitTrue(s.t, fmt.Sprint("the notices ", want), func() bool {
		setup.Must(s.t, s.db.QueryRow(s.t.Context(), "SELECT array_agg(customer || ' ' || quota) FROM notices").Scan(&stored))
		return len(stored) >= len(want)
	})
	if slices.Sort(stored); !slices.Equal(stored, want) {
		s.t.Errorf("the notices are %q, want %q", stored, want)
	}
}
