package sqlstorage

import (
	"context"
	"database/sql"
	"database/sql/driver"
)

// connect returns a connection on which firstUse has succeeded. It calls firstUse again for each
// connection that turns out to be closed.
//
// A restart or an idle timeout of the server closes all idle connections, and the pool notices that only
// when each connection is used. The service may also be holding closed connections, and return them to
// the pool meanwhile. So connect allows one retry for each open connection, idle or not. A failure to
// open a new connection is final, because each further attempt could wait for a timeout.
func (s *storage) connect(ctx context.Context, firstUse func(*sql.Conn) error) (*sql.Conn, error) {
	for retries := s.db.Stats().OpenConnections; ; retries-- {
		conn, err := s.db.Conn(ctx)
		if err != nil {
			return nil, err
		}
		err = firstUse(conn)
		if err == nil {
			return conn, nil
		}
		isClosed := conn.PingContext(ctx) != nil // not all drivers return driver.ErrBadConn for a closed connection
		discard(ctx, conn)
		if !isClosed || retries == 0 {
			return nil, err
		}
	}
}

// ping returns an error if the database is unreachable. Unlike sql.DB.PingContext, it gets past
// closed idle connections.
func (s *storage) ping(ctx context.Context) error {
	conn, err := s.connect(ctx, func(conn *sql.Conn) error { return conn.PingContext(ctx) })
	if err != nil {
		return err
	}
	return conn.Close()
}

// discard closes a connection instead of returning it to the pool. After a failover the connection
// may lead to a read-only standby, and the pool would reuse it forever.
//
// Under pgx's OpenDBFromPool, closing only returns the connection to pgx's own pool. That pool destroys
// a connection that is inside a transaction, so discard begins a transaction. It sends BEGIN itself,
// because Raw, which closes the connection, would wait for the end of a sql.Tx.
func discard(ctx context.Context, conn *sql.Conn) {
	_, _ = conn.ExecContext(ctx, "BEGIN")
	_ = conn.Raw(func(any) error { return driver.ErrBadConn })
}
