// Command quotas is an API that sells plans, for you to copy. docs/quotas.md and docs/usage.md
// explain it. With -sample it needs no database, and knows two customers, acme and globex. Start it:
//
//	export ADMIN_PASSWORD=$(openssl rand -hex 32)
//	SHOAL_BIND=127.0.0.1:7946 SHOAL_SNAPSHOTS=/tmp/quotas go run . -sample -export-every 5s
//
// Then try these, with the same ADMIN_PASSWORD. They import acme's usage, spend 1 and 25 tokens to reach
// 80 % of its quota, which the log reports, cause a free error, show the usage, and look acme up as an
// operator:
//
//	echo "acme,774,$(date -u +%FT%TZ)" | SHOAL_BIND=127.0.0.1:7947 SHOAL_SEEDS=127.0.0.1:7946 go run . -sample import
//	curl -i -H 'X-API-Key: acme-key' '127.0.0.1:8080/search?q=fish'
//	curl -i -H 'X-API-Key: acme-key' 127.0.0.1:8080/report
//	curl -i -H 'X-API-Key: acme-key' 127.0.0.1:8080/fail
//	curl -i -H 'X-API-Key: acme-key' 127.0.0.1:8080/usage
//	curl -i -u "ann:$ADMIN_PASSWORD" -d field:customer=acme 127.0.0.1:8081/admin/peek
//
// To reset acme's quota, send the last request to /admin/reset, and add -d rule=quota.
//
// In production, PostgreSQL keeps the customers, the export and the snapshots. Load schema.sql, and set
// DATABASE_URL, ADMIN_PASSWORD and the cluster's four settings. docs/production.md lists those settings,
// and shows how to add metrics.
//
// Each file has one job:
//
//	plans.go    the plans
//	routes.go   the API, and what each route costs
//	auth.go     API keys, and the limit on invented keys
//	export.go   the export of the usage, and the notices at 80 %
//	import.go   the import of another limiter's counts
//	admin.go    the admin page
//	server.go   the start and the stop of a replica
//	store.go    the queries to PostgreSQL
//	sample.go   a store in memory, for -sample and the tests
package main

import (
	"context"
	"database/sql"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/sqlstorage"
)

// options holds the flags.
type options struct {
	listen, ops    string
	exportInterval time.Duration
	useSample      bool
}

func main() {
	var o options
	flag.StringVar(&o.listen, "listen", ":8080", "address for clients and probes")
	flag.StringVar(&o.ops, "ops", ":8081", "private address for the admin page")
	flag.DurationVar(&o.exportInterval, "export-every", time.Minute, "time between two exports of the usage")
	flag.BoolVar(&o.useSample, "sample", false, "use the sample customers, whose keys are public, instead of a database")
	flag.Parse()
	if err := run(o, flag.Args()); err != nil {
		log.Fatal(err) // not in run, where it would skip the deferred calls that close the node
	}
}

func run(o options, args []string) error {
	ctx := context.Background()
	config, err := cluster.ConfigFromEnv()
	if err != nil {
		return err
	}
	databaseURL := os.Getenv("DATABASE_URL")
	if err := checkSettings(o, config, databaseURL); err != nil {
		return err
	}

	var store store = newSampleStore()
	if !o.useSample {
		db, err := sql.Open("pgx", databaseURL)
		if err != nil {
			return fmt.Errorf("DATABASE_URL: %w", err)
		}
		defer db.Close() // after the node, which saves its last changes
		db.SetMaxOpenConns(20)
		db.SetMaxIdleConns(20)
		store = sqlStore{db}
		// The snapshots are stored under the namespace "api". Never change that name: the next restart of
		// all replicas would find no snapshots, and every customer would start at zero.
		config.Snapshots, err = sqlstorage.Open(ctx, db, sqlstorage.PostgreSQL, "api")
		if err != nil {
			return err
		}
	}

	switch {
	case len(args) == 0:
		ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
		defer stop()
		return serve(ctx, o, config, store)
	case len(args) == 1 && args[0] == "import":
		return importFile(ctx, config, store, os.Stdin)
	default:
		return errors.New("usage: quotas [flags], or quotas [flags] import <usage.csv")
	}
}

// checkSettings refuses settings with which a replica would become ready, and then do harm.
func checkSettings(o options, config cluster.Config, databaseURL string) error {
	switch {
	case o.exportInterval <= 0:
		return errors.New("-export-every must be positive")
	case o.useSample && databaseURL != "":
		return errors.New("-sample accepts API keys that are public; remove the flag, or unset DATABASE_URL")
	case o.useSample:
		return nil
	case databaseURL == "":
		return errors.New("set DATABASE_URL, or try the service with -sample")
	case config.Bind == "" || len(config.Seeds) == 0:
		return errors.New("set SHOAL_BIND and SHOAL_SEEDS, or each replica would grant the whole quota; see docs/production.md")
	}
	return nil
}
