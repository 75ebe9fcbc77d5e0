// Package storage runs one suite against cluster.Dir and real databases, and crashes real sidecars
// that save to PostgreSQL. The tests start their own servers.
//
//	GOWORK=off go test -tags programs,libsqlite3 ./storage
//
// They need the Debian packages postgresql, mariadb-server, libsqlite3-dev and gcc. The tag
// libsqlite3 links the installed SQLite, which would take minutes to compile.
package storage
