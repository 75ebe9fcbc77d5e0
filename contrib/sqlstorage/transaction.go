package sqlstorage

import (
	"context"
	"database/sql"
)

// txMode is the access mode of a transaction. On a standby database, lib/pq can begin only
// read-only transactions.
type txMode int

const (
	readOnly txMode = iota
	readWrite
)

// inTransaction runs statement in a transaction. Every statement needs a transaction, because lib/pq
// sends a statement and its arguments separately. Outside a transaction, a pooler such as PgBouncer may
// switch the server connection in between. The arguments would then go to a statement that the
// application has prepared on the other connection.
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
		discard(ctx, conn)
	}
	return err
}

// begin starts a transaction, and returns it with its connection.
func (s *storage) begin(ctx context.Context, mode txMode) (conn *sql.Conn, tx *sql.Tx, err error) {
	conn, err = s.connect(ctx, func(conn *sql.Conn) (err error) {
		tx, err = conn.BeginTx(ctx, &sql.TxOptions{ReadOnly: mode == readOnly})
		return err
	})
	return conn, tx, err
}
