//go:build programs

package storage

import (
	"crypto/rand"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/integration/internal/postgres"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
	"github.com/shoal-dev/shoal/test/integration/internal/traffic"
)

var outage = flag.Duration("outage", 5*time.Second, "how long the database is down")

const (
	customers = 10_000
	maxLoss   = 5 * time.Second // of docs/persistence.md
)

// First PostgreSQL crashes under traffic, and later all three sidecars do. PgBouncer is in between.
func TestQuotasOutliveCrashes(t *testing.T) {
	db := postgres.New(t)
	s := newSidecars(t, startPgBouncer(t, db))
	s.start()
	for range customers {
		s.charge()
	}

	db.Crash()
	s.chargeFor(*outage)
	s.awaitLog("snapshots can't be saved")
	db.Start()
	s.awaitLog("snapshots can be saved again")
	t.Logf("%d requests passed in an outage of %v", s.requests-customers, *outage)

	s.chargeFor(maxLoss) // so no charge of the outage may be lost
	killed := time.Now()
	for _, p := range s.processes {
		_ = p.Stop(os.Kill)
	}
	s.start()

	lost, oldest := 0, time.Duration(0)
	for customer, charges := range s.charges {
		used := s.used(customer)
		if used > len(charges) {
			t.Fatalf("customer %d has used %d tokens in %d requests", customer, used, len(charges))
		}
		for _, charged := range charges[used:] {
			lost++
			oldest = max(oldest, killed.Sub(charged))
		}
	}
	t.Logf("%d of %d charges are lost; the oldest was made %v before the crash", lost, s.requests, oldest)
	if oldest > maxLoss {
		t.Errorf("want at most %v", maxLoss)
	}
}

// sidecars is a cluster of three processes, with a record of its traffic.
type sidecars struct {
	t                *testing.T
	shoal, dir       string
	database, secret string
	processes        []*program.Process
	apis             []string

	requests int
	charges  [][]time.Time // by customer
}

func newSidecars(t *testing.T, database string) *sidecars {
	dir := t.TempDir()
	setup.Must(t, os.WriteFile(filepath.Join(dir, "rules.yaml"), []byte("rules: {quota: 1000/720h fixed}"), 0o600))
	return &sidecars{t: t, shoal: program.BuildSidecar(t), dir: dir, database: database, secret: rand.Text(), charges: make([][]time.Time, customers)}
}

// start starts all processes with new names and addresses, and waits until they are one cluster.
func (s *sidecars) start() {
	addresses := program.FreeAddresses(s.t, 9)
	gossip, operations := addresses[:3], addresses[3:6]
	s.apis, s.processes = addresses[6:], nil
	for i, api := range s.apis {
		cmd := exec.Command(s.shoal, "-rules", "rules.yaml", "-no-token", "-listen", api, "-ops", operations[i])
		cmd.Dir = s.dir
		cmd.Env = []string{
			"SHOAL_SNAPSHOTS=" + s.database, "SHOAL_NAME=" + rand.Text(), "SHOAL_SECRET=" + s.secret,
			"SHOAL_BIND=" + gossip[i], "SHOAL_SEEDS=" + strings.Join(gossip, ","),
			"SHOAL_REQUEST_TIMEOUT=5s", // keeps the failure policy out of the counts on a busy machine
		}
		s.processes = append(s.processes, program.Start(s.t, cmd))
	}
	for _, address := range operations {
		program.AwaitTrue(s.t, address+" to join", func() bool { return traffic.HasJoined("http://"+address, 3) })
	}
}

func (s *sidecars) awaitLog(text string) {
	for _, p := range s.processes {
		program.AwaitTrue(s.t, text, func() bool { return strings.Contains(p.Stderr.String(), text) })
	}
}

// charge sends a request of the next customer, which must pass.
func (s *sidecars) charge() {
	customer := s.requests % customers
	s.post("/take", customer)
	s.requests++
	s.charges[customer] = append(s.charges[customer], time.Now())
}

func (s *sidecars) chargeFor(d time.Duration) {
	for began := time.Now(); time.Since(began) < d; time.Sleep(time.Second / 50) {
		s.charge()
	}
}

func (s *sidecars) used(customer int) int {
	var usage struct{ Limits []struct{ Used int } }
	setup.Must(s.t, json.Unmarshal(s.post("/usage", customer), &usage))
	return usage.Limits[0].Used
}

func (s *sidecars) post(path string, customer int) []byte {
	request := strings.NewReader(fmt.Sprintf(`{"rule": "quota", "key": "%d"}`, customer))
	body, err := bodyOf(http.Post("http://"+s.apis[customer%len(s.apis)]+path, "application/json", request))
	setup.Must(s.t, err)
	return body
}

// bodyOf returns the body of a response with the status 200.
func bodyOf(response *http.Response, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", response.Status, body)
	}
	return body, err
}
