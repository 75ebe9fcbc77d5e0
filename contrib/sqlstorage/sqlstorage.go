// Package sqlstorage keeps a cluster's snapshots in PostgreSQL, MySQL, MariaDB or SQLite, so that
// quotas survive a restart of all replicas. It uses the *sql.DB that the service has anyway, and
// imports no driver.
//
//	config.Snapshots, err = sqlstorage.Open(ctx, db, sqlstorage.PostgreSQL, "api")
//
// No request waits for the database. While its counts change, a replica usually inserts one row and
// deletes one every 3 s. Close the node before the database, because it saves its last changes.
package sqlstorage

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"sync/atomic"
	"time"

	"github.com/shoal-dev/shoal/cluster"
)

// openTime is how long Open waits for the database.
const openTime = 5 * time.Second

var validNamespace = regexp.MustCompile(`^[ -~]{1,128}$`)

// Open returns a storage in the table shoal_snapshots. Clusters can share the table if each has its
// own namespace, of 1 to 128 printable ASCII characters. The storage is safe for concurrent use,
// and takes at most four connections of db at a time.
//
// Open creates the table if it is missing. If it may not, the error has the statement to run.
//
// It is no error if Open gets no connection or no answer within 5 s, so that a service can start
// during an outage. Then the first use sets up the table, and the node logs what fails.
func Open(ctx context.Context, db *sql.DB, dialect Dialect, namespace string) (cluster.Storage, error) {
	if err := validate(db, dialect, namespace); err != nil {
		return nil, err
	}
	s := &storage{
		db:         db,
		namespace:  namespace,
		statements: dialect.statements(),
		turns:      make(chan struct{}, dialect.connections()),
	}
	within, cancel := context.WithTimeout(ctx, openTime)
	defer cancel()
	if err := s.ensureTable(within); errors.Is(err, errNoTable) {
		return nil, fmt.Errorf("sqlstorage: %w", err)
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return s, nil
}

func validate(db *sql.DB, dialect Dialect, namespace string) error {
	var errs []error
	if db == nil {
		errs = append(errs, errors.New("sqlstorage: db is nil; give the result of sql.Open"))
	}
	if dialect.Schema() == "" {
		errs = append(errs, errors.New("sqlstorage: the dialect is unknown; give PostgreSQL, MySQL or SQLite"))
	}
	if !validNamespace.MatchString(namespace) {
		errs = append(errs, fmt.Errorf("sqlstorage: the namespace is %q; give 1 to 128 printable ASCII characters, such as the name of the service", namespace))
	}
	return errors.Join(errs...)
}

// storage implements cluster.Storage with a row for each blob.
type storage struct {
	db         *sql.DB
	namespace  string
	statements statements
	turns      chan struct{} // a semaphore, which leaves the rest of the pool to the service
	hasTable   atomic.Bool
}

func (s *storage) Save(ctx context.Context, name string, data []byte) error {
	if data == nil {
		data = []byte{} // nil would be NULL
	}
	return s.do(ctx, func() error {
		_, err := s.db.ExecContext(ctx, s.statements.save, s.namespace, name, data)
		return err
	})
}

func (s *storage) Load(ctx context.Context, name string) (data []byte, err error) {
	err = s.do(ctx, func() error {
		return s.db.QueryRowContext(ctx, s.statements.load, s.namespace, name).Scan(&data)
	})
	if errors.Is(err, sql.ErrNoRows) {
		return nil, fmt.Errorf("sqlstorage: %s: %w", name, fs.ErrNotExist)
	}
	return data, err
}

func (s *storage) List(ctx context.Context) (names []string, err error) {
	err = s.do(ctx, func() error {
		rows, err := s.db.QueryContext(ctx, s.statements.list, s.namespace)
		if err != nil {
			return err
		}
		defer rows.Close()
		for rows.Next() {
			var name string
			if err := rows.Scan(&name); err != nil {
				return err
			}
			names = append(names, name)
		}
		return rows.Err()
	})
	return names, err
}

func (s *storage) Delete(ctx context.Context, name string) error {
	return s.do(ctx, func() error {
		_, err := s.db.ExecContext(ctx, s.statements.delete, s.namespace, name)
		return err
	})
}

// do runs a query when it has its turn, and the table exists.
func (s *storage) do(ctx context.Context, query func() error) error {
	select {
	case s.turns <- struct{}{}:
		defer func() { <-s.turns }()
	case <-ctx.Done():
		return ctx.Err()
	}
	err := s.ensureTable(ctx)
	if err == nil {
		err = query()
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, fs.ErrNotExist):
		// The socket of a stopped database is missing. If this error were wrapped, the node would
		// take the blob for missing, and never ask again.
		return fmt.Errorf("sqlstorage: %v", err)
	}
	return fmt.Errorf("sqlstorage: %w", err)
}

var errNoTable = errors.New("the table shoal_snapshots can't be read or created")

// ensureTable creates the table, unless it exists. The error wraps errNoTable if the database
// answers, and refuses.
func (s *storage) ensureTable(ctx context.Context) error {
	if s.hasTable.Load() {
		return nil
	}
	if err := s.db.PingContext(ctx); err != nil {
		return err
	}
	if s.findTable(ctx) == nil {
		return nil
	}
	// Replicas A and B start together, and both create the table. PostgreSQL may fail B's statement
	// despite IF NOT EXISTS, so only the second look counts.
	_, createErr := s.db.ExecContext(ctx, s.statements.create)
	findErr := s.findTable(ctx)
	if findErr == nil {
		return nil
	}
	if err := s.db.PingContext(ctx); err != nil {
		return err
	}
	return fmt.Errorf("%w: %w; check the dialect, or run this statement, and grant SELECT, INSERT, UPDATE and DELETE on the table: %s",
		errNoTable, errors.Join(createErr, findErr), s.statements.create)
}

// findTable sets hasTable if the table can be read.
func (s *storage) findTable(ctx context.Context) error {
	rows, err := s.db.QueryContext(ctx, s.statements.load, s.namespace, "")
	if err != nil {
		return err
	}
	defer rows.Close()
	rows.Next() // some drivers report errors only now
	if err := rows.Err(); err != nil {
		return err
	}
	s.hasTable.Store(true)
	return nil
}
