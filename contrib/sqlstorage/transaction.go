package sqlstorage

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
)

// access is the mode of a transaction. On a standby, lib/pq can begin only a read-only one.
type access int

const (
	readOnly access = iota
	readWrite
)

// inTransaction must surround every statement. lib/pq sends a statement and its arguments
// separately. Outside a transaction, a pooler such as PgBouncer may switch the server connection in
// between, and then one of the application's statements runs with our arguments.
func (s *storage) inTransaction(ctx context.Context, a access, statement func(*sql.Tx) error) error {
	conn, tx, err := s.begin(ctx, a)
	if err != nil {
		return err
	}
	defer conn.Close()
	err = statement(tx)
	if err == nil {
		return tx.Commit()
	}
	if isOpen := tx.Rollback() == nil; isOpen {
		discard(conn)
	}
	return err
}

// begin is sql.DB.BeginTx, but also returns the connection. Like that, it passes over a few
// connections that the server has closed while they were idle.
func (s *storage) begin(ctx context.Context, a access) (*sql.Conn, *sql.Tx, error) {
	const attempts = 3
	for range attempts {
		conn, err := s.db.Conn(ctx)
		if err != nil {
			return nil, nil, err
		}
		tx, err := conn.BeginTx(ctx, &sql.TxOptions{ReadOnly: a == readOnly})
		if err == nil {
			return conn, tx, nil
		}
		discard(conn)
		if !errors.Is(err, driver.ErrBadConn) {
			return nil, nil, err
		}
	}
	return nil, nil, driver.ErrBadConn
}

// discard closes a connection instead of returning it to the pool. After a failover it may lead to
// a read-only standby, and the pool would offer it for ever.
func discard(conn *sql.Conn) {
	_ = conn.Raw(func(any) error { return driver.ErrBadConn })
}
