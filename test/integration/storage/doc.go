// Package storage runs one suite against cluster.Dir and real databases, and crashes real sidecars
// that save to PostgreSQL. The tests start their own servers.
//
//	go test -tags programs ./storage
//
// They need the Debian packages postgresql, pgbouncer and mariadb-server.
package storage
