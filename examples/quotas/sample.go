package main

import (
	"context"
	"crypto/sha256"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"
)

// newSampleStore returns the store of the flag -sample. To try a new plan, add a customer here. A customer's
// API key is the ID plus "-key", as in acme-key.
func newSampleStore() *memoryStore {
	return newMemoryStore(customer{"acme", "free"}, customer{"globex", "gold"})
}

// A memoryStore stands in for the database. It is safe for concurrent use.
type memoryStore struct {
	mu        sync.Mutex
	customers map[string]customer // by ID
	usage     map[period]int64
	notices   map[notice]bool
}

// A period identifies a row of the table usage.
type period struct {
	customer string
	end      time.Time
}

// A notice identifies a row of the table notices.
type notice struct {
	period
	quota int64
}

func newMemoryStore(customers ...customer) *memoryStore {
	m := &memoryStore{customers: map[string]customer{}, usage: map[period]int64{}, notices: map[notice]bool{}}
	for _, c := range customers {
		m.put(c)
	}
	return m
}

// put adds a customer, or changes the customer's plan.
func (m *memoryStore) put(c customer) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.customers[c.id] = c
}

func sampleKey(c customer) keyHash { return sha256.Sum256([]byte(c.id + "-key")) }

func (m *memoryStore) validKeys(context.Context) (keys []keyHash, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, c := range m.customers {
		keys = append(keys, sampleKey(c))
	}
	return keys, nil
}

func (m *memoryStore) customerByKey(_ context.Context, hash keyHash) (customer, error) {
	return m.find(func(c customer) bool { return sampleKey(c) == hash })
}

func (m *memoryStore) customerByID(_ context.Context, id string) (customer, error) {
	return m.find(func(c customer) bool { return c.id == id })
}

func (m *memoryStore) find(matches func(customer) bool) (customer, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, c := range m.customers {
		if matches(c) {
			return c, nil
		}
	}
	return customer{}, errNoCustomer
}

func (m *memoryStore) customersAfter(_ context.Context, after string, n int) (page []customer, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(m.customers)) {
		if id > after && len(page) < n {
			page = append(page, m.customers[id])
		}
	}
	return page, nil
}

func (m *memoryStore) saveReadings(_ context.Context, readings []reading) error {
	for _, r := range readings {
		if isNewNotice := m.save(r); isNewNotice {
			slog.Info("notice", "customer", r.Customer, "used", r.Used, "quota", r.Quota)
		}
	}
	return nil
}

func (m *memoryStore) save(r reading) (isNewNotice bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := notice{period{r.Customer, r.PeriodEnd}, r.Quota}
	m.usage[n.period] = r.Used
	if !r.NeedsNotice || m.notices[n] {
		return false
	}
	m.notices[n] = true
	return true
}
