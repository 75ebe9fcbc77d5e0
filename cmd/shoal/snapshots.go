package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/sqlstorage"
	"github.com/shoal-dev/shoal/internal/location"
)

const (
	snapshotsVariable = "SHOAL_SNAPSHOTS"
	namespaceVariable = "SHOAL_SNAPSHOT_NAMESPACE"
)

// clusterConfig reads the cluster's configuration from the environment. Unlike
// cluster.ConfigFromEnv, it accepts a PostgreSQL URL in SHOAL_SNAPSHOTS. Call release after closing
// the node.
func clusterConfig(ctx context.Context) (config cluster.Config, release func(), err error) {
	text := strings.TrimSpace(os.Getenv(snapshotsVariable))
	namespace := strings.TrimSpace(os.Getenv(namespaceVariable))
	os.Unsetenv(namespaceVariable) // ConfigFromEnv would warn that the variable is unknown
	if location.IsDirectory(text) {
		if namespace != "" {
			return config, nil, fmt.Errorf("%s has no effect unless %s is a PostgreSQL URL; remove it", namespaceVariable, snapshotsVariable)
		}
		config, err = cluster.ConfigFromEnv()
		return config, func() {}, err
	}

	os.Unsetenv(snapshotsVariable) // ConfigFromEnv takes only a directory
	config, configErr := cluster.ConfigFromEnv()
	database, err := parseDatabaseURL(text)
	if err := errors.Join(configErr, err); err != nil {
		return config, nil, err
	}
	db := stdlib.OpenDB(*database)
	// The namespace doesn't default to the cluster's name, because a renamed cluster would then
	// find no snapshots, and silently reset all quotas.
	config.Snapshots, err = sqlstorage.Open(ctx, db, sqlstorage.PostgreSQL, cmp.Or(namespace, "default"))
	if err != nil {
		return config, nil, errors.Join(fmt.Errorf("%s: %w", snapshotsVariable, err), db.Close())
	}
	return config, func() { _ = db.Close() }, nil
}

// parseDatabaseURL parses a PostgreSQL URL. The error never shows a password.
func parseDatabaseURL(text string) (*pgx.ConnConfig, error) {
	u, err := url.Parse(text)
	isPostgreSQL := err == nil && regexp.MustCompile(`(?i)^postgres(ql)?://`).MatchString(text)
	// After an unescaped #, / or ? in a password, url and pgx disagree about the parts of the URL,
	// or mistake the rest of the password for another part.
	isAmbiguous := regexp.MustCompile(`#|://.*[/?].*@`).MatchString(text)
	if !isPostgreSQL || isAmbiguous { // don't wrap errors from url or pgx, which could show the password
		return nil, fmt.Errorf("%s is not a valid PostgreSQL URL; use the absolute path of a directory, or postgres://user:password@host/database with special characters percent-encoded", snapshotsVariable)
	}
	if u.Query().Get("sslmode") == "" { // by default, pgx would fall back to plain text
		mode := "sslmode=" + cmp.Or(os.Getenv("PGSSLMODE"), "require")
		u.RawQuery = strings.TrimPrefix(strings.TrimSuffix(u.RawQuery, "&")+"&"+mode, "&")
	}
	config, err := pgx.ParseConfig(u.String())
	if err != nil && location.HasPassword(text) {
		// pgx quotes the URL, and hides a password parameter only up to the next & or space.
		return nil, fmt.Errorf("%s has an invalid part, such as sslmode; move the password to PGPASSWORD to see which", snapshotsVariable)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", snapshotsVariable, err)
	}
	if slices.ContainsFunc(loggedParts(config), location.HasPassword) {
		return nil, fmt.Errorf("%s has a password in the name of its host, user or database; begin the parameters with ?, and separate them with &", snapshotsVariable)
	}
	config.DefaultQueryExecMode = pgx.QueryExecModeExec // a pooler may not keep prepared statements
	return config, nil
}

// loggedParts returns the parts of a configuration that the error of a failed connection shows.
func loggedParts(config *pgx.ConnConfig) []string {
	parts := []string{config.Host, config.User, config.Database}
	for _, fallback := range config.Fallbacks {
		parts = append(parts, fallback.Host)
	}
	return parts
}
