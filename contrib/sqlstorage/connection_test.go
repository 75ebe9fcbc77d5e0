package sqlstorage

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"io"
	"testing"
)

// droppingServer accepts connections, but closes each before its first use, like a proxy without a
// database behind it. It refuses all but the first 100, so that endless retries end.
type droppingServer struct {
	driver.Connector // only Connect is called
	accepted         int
}

func (s *droppingServer) Connect(context.Context) (driver.Conn, error) {
	if s.accepted == 100 {
		return nil, errors.New("too many connections")
	}
	s.accepted++
	return droppedConn{}, nil
}

// droppedConn is a connection that the server has closed.
type droppedConn struct{}

func (droppedConn) Prepare(string) (driver.Stmt, error) { return nil, io.EOF }
func (droppedConn) Begin() (driver.Tx, error)           { return nil, io.EOF }
func (droppedConn) Ping(context.Context) error          { return io.EOF }
func (droppedConn) Close() error                        { return nil }

// If new connections are closed too, connect tries each idle connection and one new one, and gives up.
func TestConnectGivesUp(t *testing.T) {
	for _, idle := range []int{0, 1, 25} {
		server := new(droppingServer)
		db := sql.OpenDB(server)
		defer db.Close()
		fillPool(t, db, idle)

		tries := 0
		_, err := (&storage{db: db}).connect(t.Context(), func(conn *sql.Conn) error {
			tries++
			_, err := conn.BeginTx(t.Context(), nil)
			return err
		})
		if !errors.Is(err, io.EOF) || tries != idle+1 {
			t.Errorf("with %d idle connections, connect() = %v after %d tries, want EOF after %d", idle, err, tries, idle+1)
		}
	}
}

// fillPool leaves n idle connections in a pool.
func fillPool(t *testing.T, db *sql.DB, n int) {
	db.SetMaxIdleConns(n)
	for range n {
		conn, err := db.Conn(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close() // only at the end, so that all connections differ
	}
}
