package main

import (
	"io"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

func TestBadSnapshotSettings(t *testing.T) {
	for _, tt := range []struct{ location, namespace, want string }{
		{"mysql://ann:hunter2@db/app", "", "not a valid PostgreSQL URL"},
		{"postgres://ann:hunter2%@db/app", "", "percent-encoded"},
		{"postgres://ann:hunter2@db/app?sslmode=perhaps", "", "sslmode"},
		{"postgres://ann:hunter2@db/app", "ä", "namespace"},
		{"postgres://ann@db/app?password=hunter2&sslmode=perhaps", "", "sslmode"},
		{"postgres://ann:12/hunter2@db/app", "", "percent-encoded"},
		{"postgres://ann:12#hunter2@db/app", "", "percent-encoded"},
		{"postgres://ann:12?hunter2@db/app", "", "percent-encoded"},
		{"postgres://ann:?a/hunter2@db/app", "", "percent-encoded"},
		{"postgres://ann:a@hunter2?b=c@db/app", "", "percent-encoded"},
		{"postgres://ann@db/app?password=a#hunter2&sslmode=verify-full", "", "percent-encoded"},
		{"postgres:/ann:hunter2@db/app", "", "not a valid PostgreSQL URL"},
		{"ann:hunter2@db:5432/app", "", "not a valid PostgreSQL URL"},
		{"host=db user=ann password=hunter2", "", "not a valid PostgreSQL URL"},
		{"ann:hunter2@tcp(db)/app", "", "not a valid PostgreSQL URL"},
		{`{"host": "db", "password": "hunter2"}`, "", "not a valid PostgreSQL URL"},
		{"postgres://ann@db/app?password=a&hunter2", "", "PGPASSWORD"},
		{"postgres://ann@db/app?password=a&hunter2=b&sslmode=perhaps", "", "PGPASSWORD"},
		{"postgres://ann@db/app?sslmode=require?password=hunter2", "", "PGPASSWORD"},
		{"postgres://ann@db/app?sslrootcert=/ca.pem;Pwd=hunter2", "", "PGPASSWORD"},
		{"postgres://ann@db/app%3Fpassword%3Dhunter2?sslmode=perhaps", "", "PGPASSWORD"},
		{"postgres://ann@db/app&password=hunter2", "", "begin the parameters with ?"},
		{"postgres://ann@db/app;Password=hunter2", "", "begin the parameters with ?"},
		{"postgres://ann@db/app%3Fpassword%3Dhunter2", "", "begin the parameters with ?"},
		{"postgres://ann@db&password=hunter2", "", "begin the parameters with ?"},
		{"postgres://ann@db,db2&password=hunter2", "", "begin the parameters with ?"},
		{"postgres://db/app?user=ann%20password%3Dhunter2", "", "begin the parameters with ?"},
		{"postgres://ann%3Ahunter2@db/app", "", "don't encode the colon"},
		{"postgres://ann%3ahunter2@db/app?sslmode=perhaps", "", "sslmode"},
		{"postgres://ann%253Ahunter2@db/app", "", "don't encode the colon"},
		{"postgres://ann;hunter2@db/app", "", "don't encode the colon"},
		{"postgres://db/app?user=ann:hunter2", "", "don't encode the colon"},
		{"postgres:///ann%3Ahunter2%40db", "", "don't encode the colon"},
		{"postgres:///app?host=ann:hunter2%40db", "", "don't encode the colon"},
		{"postgres://ann@db/app&pass=hunter2", "", "begin the parameters with ?"},
		{"postgres://ann@db/app?pass=hunter2&sslmode=perhaps", "", "sslmode"},
		{"postgres://ann@db:hunter2,db2:5432/app", "", "port"},
		{"postgres://ann:hunter2@db/app?sslmode=verify-full&sslrootcert=/missing/ca.pem", "", "a file that can't be read"},
		{"postgres%3A%2F%2Fann%3Ahunter2%40db%2Fapp", "api", "not a valid PostgreSQL URL"},
		{"ann%3Ahunter2%40db/app", "api", "not a valid PostgreSQL URL"},
		{"//ann:hunter2@db/app", "api", "not a valid PostgreSQL URL"},
		{"/var/lib/shoal", "api", "has no effect"},
		{`C:\Users\ann@corp\shoal`, "api", "has no effect"},
	} {
		t.Setenv(snapshotsVariable, tt.location)
		t.Setenv(namespaceVariable, tt.namespace)
		_, _, err := clusterConfig(t.Context())
		if err == nil || !strings.Contains(err.Error(), tt.want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v, want %q and no password", tt.location, err, tt.want)
		}
	}
}

func TestEncodedPassword(t *testing.T) {
	for location, want := range map[string]string{
		"postgres://ann:%23%3F%2F%40@db/app":                   "#?/@",
		"postgres://ann:password=a@db/app":                     "password=a",
		"postgres://ann@db/app?password=a%26b&sslmode=require": "a&b",
	} {
		config, err := parseDatabaseURL(location)
		setup.Must(t, err)
		if config.Password != want {
			t.Errorf("parseDatabaseURL(%q).Password = %q, want %q", location, config.Password, want)
		}
	}
}

func TestUnusualDatabaseNames(t *testing.T) {
	t.Setenv("PGUSER", "IAM:ann")
	for _, location := range []string{
		"postgres://db/app", "postgres://ann%40corp@db/my%20app", "postgres://ann@[fd00::1]:5432/app", "postgres://ann@[fe80::1%25eth0]/app",
		"postgres://ann@/app?host=/cloudsql/project:region:instance",
	} {
		if _, err := parseDatabaseURL(location); err != nil {
			t.Errorf("parseDatabaseURL(%q) = %v, want no error", location, err)
		}
	}
}

// The sidecar's own variables cause no warning, and the environment stays as it is.
func TestOwnVariables(t *testing.T) {
	log := new(output)
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(slog.NewTextHandler(log, nil)))
	for _, name := range []string{tokenVariable, passwordVariable, namespaceVariable, snapshotsVariable, "SHOAL_SEED"} {
		t.Setenv(name, "mysql://db/app")
	}
	before := os.Environ()
	_, _ = parseOptions([]string{"-version"}, io.Discard)
	if _, _, err := clusterConfig(t.Context()); err == nil || strings.Count(err.Error(), snapshotsVariable) != 1 {
		t.Errorf("clusterConfig() = %v, want one error about %s", err, snapshotsVariable)
	}
	if got := log.String(); strings.Count(got, "variable=") != 1 || !strings.Contains(got, "variable=SHOAL_SEED") {
		t.Errorf("the log has %q, want only a warning about SHOAL_SEED", got)
	}
	if !slices.Equal(os.Environ(), before) {
		t.Error("reading the settings has changed the environment")
	}
}

func TestDatabaseRequiresTLS(t *testing.T) {
	t.Setenv("PGSSLMODE", "")
	for query, want := range map[string]bool{"": true, "?application_name=shoal": true, "?sslmode=": true, "?sslmode=&application_name=shoal": true, "?sslmode=prefer": false, "?sslmode=disable": false} {
		config, err := parseDatabaseURL("postgres://ann@db/app" + query)
		setup.Must(t, err)
		if requires := config.TLSConfig != nil && len(config.Fallbacks) == 0; requires != want {
			t.Errorf("URL with query %q requires TLS = %t, want %t", query, requires, want)
		}
	}
}

// As in libpq, the URL wins over a service file, and that over PGSSLMODE.
func TestServiceFileChoosesTheSSLMode(t *testing.T) {
	file := filepath.Join(t.TempDir(), "services")
	setup.Must(t, os.WriteFile(file, []byte("[verified]\nsslmode=verify-full\n[silent]\nport=5433\n"), 0o600))
	for _, tt := range []struct {
		query, pgService, pgServiceFile, pgSSLMode string
		wantVerified                               bool
	}{
		{"", "verified", file, "", true},
		{"", "verified", file, "disable", true},
		{"service=verified", "silent", file, "", true},
		{"servicefile=" + url.QueryEscape(file), "verified", "missing", "", true},
		{"sslmode=require", "verified", file, "", false},
		{"", "silent", file, "", false},
		{"", "silent", file, "verify-full", true},
	} {
		t.Setenv("PGSERVICE", tt.pgService)
		t.Setenv("PGSERVICEFILE", tt.pgServiceFile)
		t.Setenv("PGSSLMODE", tt.pgSSLMode)
		config, err := parseDatabaseURL("postgres://ann@db/app?" + tt.query)
		setup.Must(t, err)
		if config.TLSConfig == nil || len(config.Fallbacks) > 0 {
			t.Errorf("%+v: the connection doesn't require TLS", tt)
		} else if isVerified := !isUnverified(config.TLSConfig); isVerified != tt.wantVerified {
			t.Errorf("%+v: the server is verified = %t", tt, isVerified)
		}
	}
}
