package main

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"sync"
	"time"
)

type customer struct{ id, plan string }

var errNoCustomer = errors.New("there is no such customer")

// A store is the service's own database. A period is identified by its end.
type store interface {
	customers(ctx context.Context) ([]customer, error)
	customerByID(ctx context.Context, id string) (customer, error)
	customerByAPIKey(ctx context.Context, key string) (customer, error)
	saveUsage(ctx context.Context, id string, end time.Time, used int64) error
	addNotice(ctx context.Context, id string, end time.Time, count int64) (isNew bool, err error)
}

// sqlStore has the tables of schema.sql.
type sqlStore struct{ db *sql.DB }

func (s sqlStore) customers(ctx context.Context) (all []customer, err error) {
	rows, err := s.db.QueryContext(ctx, "SELECT id, plan FROM customers")
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var c customer
		if err := rows.Scan(&c.id, &c.plan); err != nil {
			return nil, err
		}
		all = append(all, c)
	}
	return all, rows.Err()
}

func (s sqlStore) customerByID(ctx context.Context, id string) (customer, error) {
	return scanCustomer(s.db.QueryRowContext(ctx, "SELECT id, plan FROM customers WHERE id = $1", id))
}

func (s sqlStore) customerByAPIKey(ctx context.Context, key string) (customer, error) {
	hash := sha256.Sum256([]byte(key))
	return scanCustomer(s.db.QueryRowContext(ctx, "SELECT id, plan FROM customers WHERE api_key_hash = $1", hash[:]))
}

func scanCustomer(row *sql.Row) (c customer, err error) {
	err = row.Scan(&c.id, &c.plan)
	if errors.Is(err, sql.ErrNoRows) {
		return c, errNoCustomer
	}
	return c, err
}

func (s sqlStore) saveUsage(ctx context.Context, id string, end time.Time, used int64) error {
	_, err := s.db.ExecContext(ctx, `INSERT INTO usage VALUES ($1, $2, $3, $3) ON CONFLICT (customer, period_end)
		DO UPDATE SET used = $3, highest = greatest(usage.highest, $3) WHERE usage.used <> $3`, id, end, used)
	return err
}

func (s sqlStore) addNotice(ctx context.Context, id string, end time.Time, count int64) (bool, error) {
	result, err := s.db.ExecContext(ctx, "INSERT INTO notices VALUES ($1, $2, $3) ON CONFLICT DO NOTHING", id, end, count)
	if err != nil {
		return false, err
	}
	added, err := result.RowsAffected()
	return added == 1, err
}

// sampleStore lets you try the service without a database. Delete it from your copy.
type sampleStore struct{ usage, notices sync.Map }

var (
	acme   = customer{"acme", "free"}
	globex = customer{"globex", "gold"}
)

func (*sampleStore) customers(context.Context) ([]customer, error) {
	return []customer{acme, globex}, nil
}

func (s *sampleStore) customerByID(ctx context.Context, id string) (customer, error) {
	return s.customerByAPIKey(ctx, id+"-key")
}

func (*sampleStore) customerByAPIKey(_ context.Context, key string) (customer, error) {
	c, ok := map[string]customer{"acme-key": acme, "globex-key": globex}[key]
	if !ok {
		return c, errNoCustomer
	}
	return c, nil
}

func (s *sampleStore) saveUsage(_ context.Context, id string, end time.Time, used int64) error {
	if previous, _ := s.usage.Swap(id, used); previous != used {
		log.Printf("export: %s has used %d in the period until %s", id, used, end.Format(time.DateOnly))
	}
	return nil
}

func (s *sampleStore) addNotice(_ context.Context, id string, end time.Time, count int64) (bool, error) {
	_, isOld := s.notices.LoadOrStore(fmt.Sprint(id, " ", end, " ", count), true)
	return !isOld, nil
}
