package sqlstorage

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
)

// txMode is the access mode of a transaction. On a standby database, lib/pq can begin only
// read-only transactions.
type txMode int

const (
	readOnly txMode = iota
	readWrite
)

// inTransaction runs statement in a transaction. Every statement needs one, because lib/pq sends a
// statement and its arguments separately. Outside a transaction, a pooler such as PgBouncer may
// switch the server connection in between, and then one of the application's statements runs with
// our arguments.
func (s *storage) inTransaction(ctx context.Context, mode txMode, statement func(*sql.Tx) error) error {
	conn, tx, err := s.begin(ctx, mode)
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

// begin starts a transaction, and returns it with its connection. Like sql.DB.BeginTx, it retries a
// few times if the server closed an idle connection.
func (s *storage) begin(ctx context.Context, mode txMode) (*sql.Conn, *sql.Tx, error) {
	const attempts = 3
	for range attempts {
		conn, err := s.db.Conn(ctx)
		if err != nil {
			return nil, nil, err
		}
		tx, err := conn.BeginTx(ctx, &sql.TxOptions{ReadOnly: mode == readOnly})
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

// discard closes a connection instead of returning it to the pool. After a failover the connection
// may lead to a read-only standby, and the pool would reuse it forever.
func discard(conn *sql.Conn) {
	_ = conn.Raw(func(any) error { return driver.ErrBadConn })
}
