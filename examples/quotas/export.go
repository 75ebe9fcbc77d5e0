package main

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// pageSize is the number of customers whose quotas are read at once, and saved with one statement.
const pageSize = 500

// A reading is what a customer had used when the export read the quota.
type reading struct {
	Customer    string    `json:"customer"`
	Plan        string    `json:"plan"` // under which the quota was read
	PeriodEnd   time.Time `json:"period_end"`
	Used        int64     `json:"used"`
	Quota       int64     `json:"quota"`
	NeedsNotice bool      `json:"needs_notice"`
}

// exportUntilDone exports the usage of all customers at each interval, until ctx ends. Every replica runs it.
func (s *service) exportUntilDone(ctx context.Context, interval time.Duration) {
	// The replicas take turns. The replica that has this rule's only slot runs a round, and keeps the slot
	// for the rest of the interval. So rounds don't overlap, and more replicas don't mean more rounds.
	turn := bucket.MustRule("usage export", "1 concurrent")
	for ctx.Err() == nil {
		release, _, err := s.limiter.AcquireWait(ctx, turn, "all")
		next := time.Now().Add(interval)
		if err == nil {
			err = s.exportAll(ctx)
		}
		if err != nil && ctx.Err() == nil {
			slog.Error("the export is incomplete; the next round catches up", "error", err)
		}
		sleep(ctx, time.Until(next))
		release()
	}
}

// exportAll runs one round of the export. It leaves out a customer whose quota can't be read, as during a
// failover, and goes on with the others. An error of the database ends the round.
func (s *service) exportAll(ctx context.Context) error {
	var unread []error
	began, exported := time.Now(), 0
	for after := ""; ; {
		page, err := s.store.customersAfter(ctx, after, pageSize)
		if err != nil {
			return fmt.Errorf("listing the customers: %w", err)
		}
		if len(page) == 0 {
			break
		}
		readings, errs := s.readPage(ctx, page)
		if err := s.store.saveReadings(ctx, readings); err != nil {
			return fmt.Errorf("saving the usage: %w", err)
		}
		after = page[len(page)-1].id
		exported += len(readings)
		unread = append(unread, errs...)
	}
	slog.Info("exported the usage", "customers", exported, "duration", time.Since(began))
	if len(unread) > 0 {
		return fmt.Errorf("%d quotas can't be read, such as: %w", len(unread), unread[0])
	}
	return nil
}

// readPage returns a reading or an error for each customer. The reads run at once, so that Shoal can send
// them to the other replicas in a few batches.
func (s *service) readPage(ctx context.Context, page []customer) (readings []reading, errs []error) {
	var mu sync.Mutex
	var reads sync.WaitGroup
	for _, c := range page {
		reads.Go(func() {
			r, err := s.read(ctx, c)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				errs = append(errs, err)
				return
			}
			readings = append(readings, r)
		})
	}
	reads.Wait()
	return readings, errs
}

func (s *service) read(ctx context.Context, c customer) (reading, error) {
	p, err := s.planOf(c)
	if err != nil {
		return reading{}, err
	}
	quota, err := s.limiter.Quota(ctx, p.quota, c.id)
	if err != nil {
		return reading{}, fmt.Errorf("customer %q: %w", c.id, err)
	}
	count := quota.Limit.Count
	threshold := max(1, count-count/5) // 80 %; under a quota of 0, a customer without usage gets no notice
	return reading{c.id, c.plan, quota.End, quota.Used, count, quota.Used >= threshold}, nil
}
