package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"time"
)

type customer struct{ id, plan string }

var errNoCustomer = errors.New("there is no such customer")

// A store is the service's own database. It is safe for concurrent use.
type store interface {
	// validKeys returns all keys that aren't revoked, and whose customer hasn't canceled.
	validKeys(ctx context.Context) ([]keyHash, error)
	// customerByKey returns errNoCustomer unless the key is valid.
	customerByKey(ctx context.Context, hash keyHash) (customer, error)
	// customerByID returns errNoCustomer if the ID is unknown.
	customerByID(ctx context.Context, id string) (customer, error)
	// customersAfter returns the first n customers whose IDs sort after id, in that order.
	customersAfter(ctx context.Context, id string, n int) ([]customer, error)
	// saveReadings stores the usage that has changed, and the notices that are new.
	saveReadings(ctx context.Context, readings []reading) error
}

// Without these timeouts, a frozen database would hang the requests and the export.
const (
	lookupTimeout = 2 * time.Second  // of a query for one customer
	pageTimeout   = 30 * time.Second // of a query for many customers
)

// sqlStore has the tables of schema.sql.
type sqlStore struct{ db *sql.DB }

func (s sqlStore) validKeys(ctx context.Context) (keys []keyHash, err error) {
	ctx, cancel := context.WithTimeout(ctx, pageTimeout)
	defer cancel()
	rows, err := s.db.QueryContext(ctx, "SELECT hash FROM valid_keys")
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var hash []byte
		if err := rows.Scan(&hash); err != nil {
			return nil, err
		}
		keys = append(keys, keyHash(hash))
	}
	return keys, rows.Err()
}

func (s sqlStore) customerByKey(ctx context.Context, hash keyHash) (customer, error) {
	return s.lookUp(ctx, "SELECT id, plan FROM valid_keys WHERE hash = $1", hash[:])
}

func (s sqlStore) customerByID(ctx context.Context, id string) (customer, error) {
	return s.lookUp(ctx, "SELECT id, plan FROM customers WHERE id = $1", id)
}

func (s sqlStore) lookUp(ctx context.Context, query string, arg any) (c customer, err error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	err = s.db.QueryRowContext(ctx, query, arg).Scan(&c.id, &c.plan)
	if errors.Is(err, sql.ErrNoRows) {
		return c, errNoCustomer
	}
	return c, err
}

func (s sqlStore) customersAfter(ctx context.Context, id string, n int) (page []customer, err error) {
	ctx, cancel := context.WithTimeout(ctx, pageTimeout)
	defer cancel()
	rows, err := s.db.QueryContext(ctx, "SELECT id, plan FROM customers WHERE id > $1 ORDER BY id LIMIT $2", id, n)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var c customer
		if err := rows.Scan(&c.id, &c.plan); err != nil {
			return nil, err
		}
		page = append(page, c)
	}
	return page, rows.Err()
}

const saveReadingsSQL = `
	-- Drop a reading if the customer's plan has changed since the export listed it. Otherwise an upgraded
	-- customer would get a notice about the former quota. And after a change of the billing day and a reset,
	-- a reading under the former plan would overwrite the former period's count with 0.
	WITH readings AS (
		SELECT * FROM json_to_recordset($1)
			AS r (customer text, plan text, period_end timestamptz, used bigint, quota bigint, needs_notice boolean)
		WHERE plan = (SELECT plan FROM customers WHERE id = r.customer)
	),
	-- Leave unchanged counts out before the upsert. DO UPDATE ... WHERE would still lock their rows, and a
	-- lock is a write.
	saved AS (
		INSERT INTO usage (customer, period_end, used, highest)
		SELECT customer, period_end, used, used FROM readings r
		WHERE used <> coalesce((SELECT used FROM usage WHERE customer = r.customer AND period_end = r.period_end), 0)
		ON CONFLICT (customer, period_end) DO UPDATE SET used = excluded.used, highest = greatest(usage.highest, excluded.used)
	)
	INSERT INTO notices (customer, period_end, quota, used)
	SELECT customer, period_end, quota, used FROM readings WHERE needs_notice
	ON CONFLICT DO NOTHING`

func (s sqlStore) saveReadings(ctx context.Context, readings []reading) error {
	ctx, cancel := context.WithTimeout(ctx, pageTimeout)
	defer cancel()
	array, err := json.Marshal(append([]reading{}, readings...)) // a nil slice would be null instead of []
	if err != nil {
		return err
	}
	_, err = s.db.ExecContext(ctx, saveReadingsSQL, string(array))
	return err
}
