// Package atlas lists the continents, from a table in the program or from a database.
//
//	names, err := atlas.Embedded(ctx)
//
//	db, err := atlas.Open("user:password@tcp(127.0.0.1:3306)/world", log)
//	names, err = db.List(ctx)
//
// The database is MySQL or MariaDB. The file continents.sql creates the table. Open doesn't
// connect, so a replica starts without the database. Each call of List runs a query, which times
// out after 2 s. Errors and log messages never contain the password.
//
// No other package imports the MySQL driver, so programs that embed Shoal don't get the driver.
// TestEmbed in test/integration/docs checks this.
package atlas

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/go-sql-driver/mysql"
)

const (
	// queryTimeout includes the time to connect.
	queryTimeout = 2 * time.Second
	// maxConnections is small, because by default MySQL accepts only 151 connections from all its
	// clients.
	maxConnections = 8
	// maxConnectionAge is below 5 minutes, as the driver recommends: servers and firewalls close
	// old connections.
	maxConnectionAge = 3 * time.Minute

	query = "SELECT continent_name FROM continents ORDER BY continent_name"
)

// Embedded returns the continents in alphabetical order.
func Embedded(context.Context) ([]string, error) {
	return []string{"Africa", "Antarctica", "Asia", "Europe", "North America", "Oceania", "South America"}, nil
}

// Database is a MySQL or MariaDB database that lists the continents. A Database is safe for
// concurrent use.
type Database struct{ db *sql.DB }

// Open returns a Database. dsn is in the driver's format, such as
// "user:password@tcp(127.0.0.1:3306)/world" or "user@unix(/run/mysqld.sock)/world". Open checks
// only the syntax. log receives the driver's messages.
func Open(dsn string, log *slog.Logger) (*Database, error) {
	config, err := mysql.ParseDSN(dsn)
	const form = "want user:password@tcp(host:port)/database"
	if err != nil {
		return nil, errors.New(form) // the driver's error may quote the password
	}
	if config.DBName == "" {
		return nil, errors.New(form + ": the name of the database is missing")
	}
	config.Timeout = queryTimeout
	config.Logger = logger{log}
	connector, err := mysql.NewConnector(config)
	if err != nil {
		return nil, err
	}
	db := sql.OpenDB(connector)
	db.SetMaxOpenConns(maxConnections)
	db.SetMaxIdleConns(maxConnections)
	db.SetConnMaxLifetime(maxConnectionAge)
	return &Database{db}, nil
}

// List reads the continents in alphabetical order.
func (d *Database) List(ctx context.Context) ([]string, error) {
	names, err := d.list(ctx)
	if err != nil {
		return nil, fmt.Errorf("atlas: %w", err)
	}
	return names, nil
}

func (d *Database) list(ctx context.Context) (names []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	rows, err := d.db.QueryContext(ctx, query)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var name string
		if err := rows.Scan(&name); err != nil {
			return nil, err
		}
		names = append(names, name)
	}
	return names, rows.Err()
}

// Close closes all connections.
func (d *Database) Close() error { return d.db.Close() }

// logger implements mysql.Logger.
type logger struct{ log *slog.Logger }

func (l logger) Print(v ...any) { l.log.Info("mysql: " + fmt.Sprint(v...)) }
