package main

// These tests run the service on a real node, in the simulated time of testing/synctest. They need no
// database, and open no socket.

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/cluster"
)

// A testService is a replica with the sample customers.
type testService struct {
	*service
	t    *testing.T
	node *cluster.Node
	db   *testStore
	api  http.Handler
}

// simulate runs a test. Its time begins a day before February 2000, and passes only while the test sleeps.
func simulate(t *testing.T, test func(s *testService)) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(firstOf(time.February)) - 24*time.Hour)
		node, err := cluster.Start(t.Context(), cluster.Config{})
		if err != nil {
			t.Fatal(err)
		}
		defer node.Close()
		db := &testStore{memoryStore: newSampleStore()}
		s := &service{node, db, allPlans()}
		replica := &testService{service: s, t: t, node: node, db: db}
		replica.restart()
		test(replica)
	})
}

// restart makes the service forget the keys that it has cached, as a deploy does. The counts stay.
func (s *testService) restart() {
	validKeys, err := awaitStore(s.t.Context(), s.db.memoryStore)
	if err != nil {
		s.t.Fatal(err)
	}
	s.api = s.apiRoutes(validKeys)
}

func firstOf(month time.Month) time.Time { return time.Date(2000, month, 1, 0, 0, 0, 0, time.UTC) }

// get sends a request, always from the same address.
func (s *testService) get(path, apiKey string) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequest("GET", path, nil)
	r.Header.Set("X-API-Key", apiKey)
	r.Header.Set("X-Forwarded-For", "203.0.113.7")
	s.api.ServeHTTP(w, r)
	return w
}

func (s *testService) wantStatus(path, apiKey string, want int) {
	s.t.Helper()
	if w := s.get(path, apiKey); w.Code != want {
		s.t.Errorf("GET %s with %s = %d %s, want %d", path, apiKey, w.Code, w.Body, want)
	}
}

func (s *testService) wantUnavailable(apiKey string) {
	s.t.Helper()
	if w := s.get("/search", apiKey); w.Code != http.StatusServiceUnavailable || w.Body.String() != "Try again later.\n" {
		s.t.Errorf("GET /search with %s = %d %q, want 503 and nothing else", apiKey, w.Code, w.Body)
	}
}

// wantUsed checks a customer's usage page.
func (s *testService) wantUsed(id string, want int64) {
	s.t.Helper()
	page := s.get("/usage", id+"-key").Body.String()
	var used int64
	if _, err := fmt.Sscan(page, &used); used != want || err != nil {
		s.t.Errorf("the usage page of %s = %q, want %d used", id, page, want)
	}
}

// setUsed raises a customer's usage without requests.
func (s *testService) setUsed(id string, used int64) {
	s.t.Helper()
	if err := s.importCount(s.t.Context(), s.node, oldCount{customer: id, used: used, asOf: time.Now()}); err != nil {
		s.t.Fatal(err)
	}
}

// A testStore counts some queries, and can fail.
type testStore struct {
	*memoryStore
	isDown         atomic.Bool
	lookups, saves atomic.Int64
}

func (s *testStore) check(context.Context) error {
	if s.isDown.Load() {
		return errors.New("the database is down")
	}
	return nil
}

func (s *testStore) customerByKey(ctx context.Context, hash keyHash) (customer, error) {
	s.lookups.Add(1)
	if err := s.check(ctx); err != nil {
		return customer{}, err
	}
	return s.memoryStore.customerByKey(ctx, hash)
}

func (s *testStore) saveReadings(ctx context.Context, readings []reading) error {
	s.saves.Add(1)
	if err := s.check(ctx); err != nil {
		return err
	}
	return s.memoryStore.saveReadings(ctx, readings)
}

func TestCostsOfTheRoutes(t *testing.T) {
	for path, cost := range map[string]int64{"/search": 1, "/report": 25, "/fail": 0, "/usage": 0} {
		t.Run(path, func(t *testing.T) {
			simulate(t, func(s *testService) {
				s.get(path, "acme-key")
				s.wantUsed("acme", cost)
			})
		})
	}
}

func TestTurnOfTheMonth(t *testing.T) {
	simulate(t, func(s *testService) {
		s.setUsed("acme", 999)
		s.wantStatus("/report", "acme-key", http.StatusTooManyRequests)
		s.wantStatus("/search", "acme-key", http.StatusOK)

		time.Sleep(time.Until(firstOf(time.February)) - time.Second)
		s.wantStatus("/search", "acme-key", http.StatusTooManyRequests)
		s.wantUsed("acme", 1000)
		s.mustExport()

		time.Sleep(time.Second)
		s.wantStatus("/search", "acme-key", http.StatusOK)
		s.wantUsed("acme", 1)
		s.mustExport()

		s.wantExported("acme", firstOf(time.February), 1000)
		s.wantExported("acme", firstOf(time.March), 1)
	})
}

// This test fails for a plan whose quota has another name or another period than the others.
func TestChangeOfPlanKeepsTheUsage(t *testing.T) {
	simulate(t, func(s *testService) {
		s.setUsed("acme", 7)
		for name := range s.plans {
			s.db.put(customer{"acme", name})
			time.Sleep(keyTTL)
			s.wantUsed("acme", 7)
		}
	})
}

func TestUpgradeEndsTheDenials(t *testing.T) {
	simulate(t, func(s *testService) {
		s.setUsed("acme", 1000)
		s.wantStatus("/search", "acme-key", http.StatusTooManyRequests)
		s.db.put(customer{"acme", "gold"})
		time.Sleep(keyTTL)
		s.wantStatus("/search", "acme-key", http.StatusOK)
	})
}

func TestUnknownPlanConcernsOneCustomer(t *testing.T) {
	simulate(t, func(s *testService) {
		s.db.put(customer{"acme", "misspelled"})
		s.wantUnavailable("acme-key")
		s.wantStatus("/search", "globex-key", http.StatusOK)
		if err := s.exportAll(s.t.Context()); err == nil {
			s.t.Error("exportAll() = nil, want an error about acme")
		}
		s.wantExported("globex", firstOf(time.February), 1)
	})
}

// For two minutes, one address sends the whole rate of each plan, the retries of a customer who is over the
// rate, and 3,000 invented keys a minute.
func TestPlansShareAnAddressWithInventedKeys(t *testing.T) {
	simulate(t, func(s *testService) {
		var clients sync.WaitGroup
		deadline := time.Now().Add(2 * time.Minute)
		repeat := func(interval time.Duration, send func()) {
			clients.Go(func() {
				for ; time.Now().Before(deadline); time.Sleep(interval) {
					send()
				}
			})
		}
		for name, p := range s.plans {
			s.db.put(customer{name, name})
			rate := p.rate.Limits()[0]
			// /usage counts only under the rate, so a small quota doesn't get in the way.
			repeat(rate.Per/time.Duration(rate.Count), func() { s.wantStatus("/usage", name+"-key", http.StatusOK) })
		}
		repeat(20*time.Millisecond, func() { s.get("/search", "acme-key") })
		var checked int64
		repeat(20*time.Millisecond, func() {
			if s.get("/search", fmt.Sprint("invented at ", time.Now())).Code == http.StatusUnauthorized {
				checked++
			}
		})
		clients.Wait()

		if checked > 3000 {
			s.t.Errorf("%d invented keys were checked, want at most the burst of 1,000, and 1,000 a minute", checked)
		}
		customers := int64(len(s.plans) + 1)
		if got, most := s.db.lookups.Load()-checked, customers*int64(2*time.Minute/keyTTL+1); got > most {
			s.t.Errorf("the valid keys caused %d queries, want at most %d", got, most)
		}
	})
}

func TestInventedKeysLockNobodyOutAfterADeploy(t *testing.T) {
	simulate(t, func(s *testService) {
		for range 1000 {
			s.wantStatus("/search", "invented", http.StatusUnauthorized)
		}
		s.restart()
		s.wantStatus("/search", "invented", http.StatusTooManyRequests)
		s.wantStatus("/search", "acme-key", http.StatusOK)
	})
}

// A gateway may send the new keys of many customers at once.
func TestManyCustomersShareAnAddress(t *testing.T) {
	simulate(t, func(s *testService) {
		for i := range 1100 {
			id := fmt.Sprint("customer ", i)
			s.db.put(customer{id, "free"})
			s.wantStatus("/search", id+"-key", http.StatusOK)
		}
	})
}

func TestRevokedKeyCountsAsInvented(t *testing.T) {
	simulate(t, func(s *testService) {
		s.wantStatus("/search", "acme-key", http.StatusOK)
		delete(s.db.customers, "acme")
		time.Sleep(keyTTL)
		for range 1001 {
			s.wantStatus("/search", "acme-key", http.StatusUnauthorized)
		}
		s.wantStatus("/search", "acme-key", http.StatusTooManyRequests)
	})
}

func TestOutageOfTheDatabase(t *testing.T) {
	simulate(t, func(s *testService) {
		s.db.isDown.Store(true)
		s.wantUnavailable("acme-key")
		if err := s.exportAll(s.t.Context()); err == nil {
			s.t.Error("exportAll() = nil, want the database's error")
		}

		end := time.Now().Add(10 * time.Second)
		time.AfterFunc(time.Until(end), func() { s.db.isDown.Store(false) })
		if _, err := awaitStore(s.t.Context(), s.db); err != nil || time.Now().Before(end) {
			s.t.Errorf("awaitStore() = %v at %v, want nil after %v", err, time.Now(), end)
		}
		s.wantStatus("/search", "acme-key", http.StatusOK)
		s.wantUsed("acme", 1)
	})
}
