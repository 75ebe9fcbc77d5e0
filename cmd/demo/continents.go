package main

import (
	"flag"
	"log/slog"
	"os"

	"github.com/shoal-dev/shoal/cmd/demo/atlas"
	"github.com/shoal-dev/shoal/cmd/demo/tutorials"
	"github.com/shoal-dev/shoal/contrib/credential"
)

// mysqlEnvVar names the environment variable that can replace -mysql. It keeps the password out of
// the command line, which all users of a host can read.
const mysqlEnvVar = "DEMO_MYSQL"

func mysqlFlag(fs *flag.FlagSet) *string {
	return fs.String("mysql", "", "`user:password@tcp(host:port)/database` of a MySQL or MariaDB database that lists the continents (default a built-in table); "+
		"use the environment variable "+mysqlEnvVar+" to hide the password from ps")
}

// resolveMySQLDSN returns the data source name from the -mysql flag, or else from the environment. It
// checks the syntax, but doesn't connect.
func resolveMySQLDSN(value string, log *slog.Logger) (credential.Secret, error) {
	dsn, source := credential.New(value), "-mysql"
	if dsn.IsZero() {
		dsn, source = credential.New(os.Getenv(mysqlEnvVar)), mysqlEnvVar
	}
	_, closeAtlas, err := openAtlas(dsn, log)
	if err != nil {
		return credential.Secret{}, usagef("%s: %w", source, err)
	}
	return dsn, closeAtlas()
}

// openAtlas returns a function that lists the continents: from the database at dsn, or from the
// built-in table if dsn is empty.
func openAtlas(dsn credential.Secret, log *slog.Logger) (list tutorials.List, closeAtlas func() error, err error) {
	if dsn.IsZero() {
		return atlas.Embedded, func() error { return nil }, nil
	}
	db, err := atlas.Open(dsn.Reveal(), log)
	if err != nil {
		return nil, nil, err
	}
	return db.List, db.Close, nil
}
