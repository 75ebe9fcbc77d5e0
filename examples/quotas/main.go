// Command quotas is an API that sells plans, for you to copy. docs/quotas.md and docs/usage.md
// explain it. Without a database it knows two customers, acme and globex. Start it:
//
//	export ADMIN_PASSWORD=$(openssl rand -hex 32)
//	SHOAL_BIND=127.0.0.1:7946 SHOAL_SNAPSHOTS=/tmp/quotas go run . -export-every 5s
//
// Then try these, with the same ADMIN_PASSWORD. They import acme's usage, reach 80 % of its quota,
// which the log reports, cause a free error, show the usage, and look acme up as an operator:
//
//	echo "acme,799,$(date -u +%FT%TZ)" | SHOAL_BIND=127.0.0.1:7947 SHOAL_SEEDS=127.0.0.1:7946 go run . import
//	curl -i -H 'X-API-Key: acme-key' '127.0.0.1:8080/search?q=fish'
//	curl -i -H 'X-API-Key: acme-key' 127.0.0.1:8080/fail
//	curl -i -H 'X-API-Key: acme-key' 127.0.0.1:8080/usage
//	curl -i -u "ann:$ADMIN_PASSWORD" -d field:customer=acme 127.0.0.1:8081/admin/peek
//
// To reset acme's quota, send the last request to /admin/reset, and add -d rule=quota.
//
// To keep the customers, the export and the snapshots in PostgreSQL, load schema.sql, and set
// DATABASE_URL. docs/production.md has the settings of a cluster, and adds metrics.
package main

import (
	"context"
	"database/sql"
	"encoding/csv"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/admin"
	"github.com/shoal-dev/shoal/contrib/credential"
	"github.com/shoal-dev/shoal/contrib/sqlstorage"
	"github.com/shoal-dev/shoal/httpmw"
)

// A plan has a rate, which protects the service, and a quota, which the customer pays for.
type plan struct{ rate, quota *bucket.Rule }

// A customer's usage is counted under the names before the @ and the =, so it survives an upgrade.
var plans = map[string]plan{
	"free": {bucket.MustRule("rate@free", "60/minute"), bucket.MustRule("quota@free", "quota = 1000/month calendar")},
	"gold": {bucket.MustRule("rate@gold", "600/minute"), bucket.MustRule("quota@gold", "quota = 100000/month calendar")},
}

var (
	listen         = flag.String("listen", ":8080", "address for clients and probes")
	ops            = flag.String("ops", ":8081", "private address for the admin page")
	exportInterval = flag.Duration("export-every", time.Minute, "time between two exports of the usage")
)

func main() {
	flag.Parse()
	if err := run(); err != nil {
		log.Fatal(err) // only here, because it skips deferred calls
	}
}

func run() error {
	config, err := cluster.ConfigFromEnv()
	if err != nil {
		return err
	}
	var store store = new(sampleStore)
	if url := os.Getenv("DATABASE_URL"); url != "" {
		db, err := sql.Open("pgx", url)
		if err != nil {
			return fmt.Errorf("DATABASE_URL: %w", err)
		}
		defer db.Close() // after the node, which saves its last changes
		db.SetMaxOpenConns(20)
		db.SetMaxIdleConns(20)
		store = sqlStore{db}
		config.Snapshots, err = sqlstorage.Open(context.Background(), db, sqlstorage.PostgreSQL, "api-"+os.Getenv("ENVIRONMENT"))
		if err != nil {
			return err
		}
	} else {
		log.Print("using the sample customers, because DATABASE_URL isn't set")
	}

	switch {
	case flag.NArg() == 0:
		return serve(config, store)
	case flag.NArg() == 1 && flag.Arg(0) == "import":
		return importUsage(config, store, os.Stdin)
	default:
		return errors.New("usage: quotas [flags], or quotas import <usage.csv")
	}
}

// service is one replica of the API.
type service struct {
	limiter bucket.Limiter // the node, or in tests the fake of package buckettest
	store   store
}

// serve runs a replica until it gets a signal.
func serve(config cluster.Config, store store) (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	node, err := cluster.Start(ctx, config)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, node.Close()) }() // hands the counts over, after all else has stopped
	if node.WaitReady(ctx) != nil {
		return nil // interrupted
	}
	s := &service{node, store}

	operators, err := s.operatorRoutes(node)
	if err != nil {
		return err
	}
	public := &http.Server{Addr: *listen, Handler: s.clientRoutes(node.Ready), ReadHeaderTimeout: 10 * time.Second}
	private := &http.Server{Addr: *ops, Handler: operators, ReadHeaderTimeout: 10 * time.Second}
	failed := make(chan error, 2)
	for _, server := range []*http.Server{public, private} {
		go func() { failed <- server.ListenAndServe() }()
		defer server.Close()
	}
	var exporter sync.WaitGroup
	exporter.Go(func() { s.exportUntilDone(ctx, *exportInterval) })
	defer exporter.Wait()

	select {
	case <-ctx.Done():
	case err = <-failed:
		stop()
	}
	drain, cancel := context.WithTimeout(context.Background(), 10*time.Second) // above your longest request
	defer cancel()
	if drainErr := public.Shutdown(drain); drainErr != nil {
		return errors.Join(err, fmt.Errorf("waiting for the running requests: %w", drainErr))
	}
	return err
}

func (s *service) clientRoutes(isReady func() bool) http.Handler {
	byID := func(r *http.Request) (string, error) { return sender(r).id, nil }
	rateOf := func(r *http.Request) *bucket.Rule { return plans[sender(r).plan].rate }
	quotaOf := func(r *http.Request) *bucket.Rule { return plans[sender(r).plan].quota }
	limits := httpmw.New(s.limiter, httpmw.KeyFunc(byID))
	paid := limits.RuleBy(rateOf).RuleBy(quotaOf, httpmw.CostAfter(freeErrors))

	api := http.NewServeMux()
	api.Handle("GET /search", paid.Wrap(http.HandlerFunc(search)))
	api.Handle("GET /fail", paid.Wrap(http.HandlerFunc(fail)))
	api.HandleFunc("GET /usage", s.showUsage) // works even if the quota is used up

	// This limit protects the authentication. TrustHops(1) is right behind one load balancer.
	perAddress := limits.Rule("address", "1000/minute; slack 100", httpmw.TrustHops(1))
	mux := http.NewServeMux()
	mux.Handle("/", perAddress.Wrap(s.authenticate(api)))
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if !isReady() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	})
	return mux
}

// freeErrors returns what a response costs the quota.
func freeErrors(status int, _ http.Header) int64 {
	if status >= 500 {
		return 0
	}
	return 1
}

type customerKey struct{}

// sender returns the customer whom authenticate has found.
func sender(r *http.Request) customer { return r.Context().Value(customerKey{}).(customer) }

func (s *service) authenticate(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c, err := s.store.customerByAPIKey(r.Context(), r.Header.Get("X-API-Key"))
		switch {
		case errors.Is(err, errNoCustomer):
			http.Error(w, "Send a valid key in the header X-API-Key.", http.StatusUnauthorized)
		case err != nil:
			unavailable(w, err)
		default:
			next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), customerKey{}, c)))
		}
	})
}

// search and fail stand for your API.
func search(w http.ResponseWriter, r *http.Request) {
	fmt.Fprintf(w, "Nothing matches %q.\n", r.FormValue("q"))
}

func fail(w http.ResponseWriter, _ *http.Request) {
	http.Error(w, "This error is ours, so it is free.", http.StatusInternalServerError)
}

func (s *service) showUsage(w http.ResponseWriter, r *http.Request) {
	c := sender(r)
	quota, err := s.limiter.Quota(r.Context(), plans[c.plan].quota, c.id)
	if err != nil {
		unavailable(w, err)
		return
	}
	fmt.Fprintf(w, "%d of %d used. The quota resets on %s.\n", quota.Used, quota.Limit.Count, quota.End.Format(time.RFC1123))
}

func unavailable(w http.ResponseWriter, err error) {
	log.Print(err)
	http.Error(w, "Try again later.", http.StatusServiceUnavailable)
}

func (s *service) operatorRoutes(node *cluster.Node) (http.Handler, error) {
	mux := http.NewServeMux()
	password := os.Getenv("ADMIN_PASSWORD")
	if password == "" {
		log.Print("the admin page is off, because ADMIN_PASSWORD isn't set")
		return mux, nil
	}
	page, err := admin.New(node, admin.Options{Password: credential.New(password), Rules: planRules, Find: s.findBuckets})
	if err != nil {
		return nil, fmt.Errorf("ADMIN_PASSWORD: %w", err)
	}
	mux.Handle("/admin/", http.StripPrefix("/admin", page))
	return mux, nil
}

// planRules returns the rules that RuleBy chooses, which the admin page can't find by itself.
func planRules() (rules []*bucket.Rule) {
	for _, p := range plans {
		rules = append(rules, p.rate, p.quota)
	}
	return rules
}

// findBuckets lets an operator look a customer up without knowing the plan.
func (s *service) findBuckets(ctx context.Context, id string) ([]admin.Bucket, error) {
	c, err := s.store.customerByID(ctx, id)
	if err != nil {
		return nil, err
	}
	p := plans[c.plan]
	return []admin.Bucket{{Rule: p.rate, Key: c.id}, {Rule: p.quota, Key: c.id}}, nil
}

// exportUntilDone exports the usage of all customers at each interval. Every replica may run it.
func (s *service) exportUntilDone(ctx context.Context, interval time.Duration) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(interval):
		}
		customers, err := s.store.customers(ctx)
		if err != nil {
			log.Printf("listing the customers: %v", err)
		}
		for _, c := range customers {
			if ctx.Err() != nil {
				return
			}
			if err := s.export(c); err != nil {
				log.Printf("exporting the usage of %s: %v", c.id, err) // the next run catches up
			}
		}
	}
}

// export copies a customer's usage to the store, and sends a notice at 80 % of the quota.
func (s *service) export(c customer) error {
	// A shutdown doesn't cancel this context, or a notice could be stored and never sent.
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	quota, err := s.limiter.Quota(ctx, plans[c.plan].quota, c.id)
	if err != nil {
		return err
	}
	if err := s.store.saveUsage(ctx, c.id, quota.End, quota.Used); err != nil {
		return err
	}
	count := quota.Limit.Count
	if quota.Used < max(1, count-count/5) {
		return nil
	}
	isNew, err := s.store.addNotice(ctx, c.id, quota.End, count)
	if isNew {
		log.Printf("notice to %s: you have used 80 %% of %d", c.id, count) // queue your mail here
	}
	return err
}

// importUsage takes over the counts of another limiter, from lines such as
// "acme,700,2027-01-17T09:30:00Z": a customer, a count, and the time at which it was read.
// Run it once, beside the running replicas. A later run would undo an operator's reset.
func importUsage(config cluster.Config, store store, input io.Reader) error {
	reader := csv.NewReader(input)
	reader.FieldsPerRecord = 3
	lines, err := reader.ReadAll()
	if err != nil {
		return fmt.Errorf("each line needs a customer, a count and a time: %w", err)
	}

	config.AskOnly, config.Snapshots = true, nil // this process holds no counts
	ctx := context.Background()
	node, err := cluster.Start(ctx, config)
	if err != nil {
		return fmt.Errorf("the import joins the running replicas, so it needs their settings: %w", err)
	}
	defer node.Close()
	joining, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	if err := node.WaitReady(joining); err != nil {
		return fmt.Errorf("found no running replica at SHOAL_SEEDS: %w", err)
	}

	var failures []error
	for _, line := range lines {
		if err := importLine(ctx, node, store, line); err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", strings.Join(line, ","), err))
		}
	}
	log.Printf("imported %d of %d lines", len(lines)-len(failures), len(lines))
	return errors.Join(failures...)
}

func importLine(ctx context.Context, node *cluster.Node, store store, line []string) error {
	id := strings.TrimPrefix(line[0], "\ufeff") // a spreadsheet's file can begin with a byte order mark
	c, customerErr := store.customerByID(ctx, strings.TrimSpace(id))
	used, usedErr := strconv.ParseInt(strings.TrimSpace(line[1]), 10, 64)
	asOf, timeErr := time.Parse(time.RFC3339, strings.TrimSpace(line[2]))
	if err := errors.Join(customerErr, usedErr, timeErr); err != nil {
		return err
	}
	return node.ImportQuota(ctx, plans[c.plan].quota, c.id, used, asOf)
}
