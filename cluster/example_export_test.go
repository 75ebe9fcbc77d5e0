package cluster_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

// A job copies the usage of each customer. Here it runs after a restart, while the storage is down.
func Example_exportUsage() {
	ctx := context.Background()
	quota := bucket.MustRule("api", "quota = 1000/month calendar")
	storage := &unreliable{Storage: objectStorage{client: newObjectClient()}}
	config := cluster.Config{Snapshots: storage, Log: slog.New(slog.DiscardHandler)}
	node, err := cluster.Start(ctx, config)
	if err != nil {
		panic(err)
	}
	if _, err := node.Take(ctx, quota, "acme", 700); err != nil {
		panic(err)
	}
	node.Close()

	storage.failsOnce.Store(true)
	node, err = cluster.Start(ctx, config)
	if err != nil {
		panic(err)
	}
	defer node.Close()

	record := func(customer string, _ time.Time, used int64) error {
		_, err := fmt.Println(customer, used)
		return err
	}
	export := func(ctx context.Context, customer string) error { // give ctx a deadline
		for {
			asked := time.Now()
			usage, err := node.Usage(ctx, quota, customer)
			if err == nil && !usage.Degraded && !usage.Shared {
				return record(customer, asked, usage.Limits[0].Used)
			}
			select { // never record a failure as zero
			case <-time.After(time.Second):
			case <-ctx.Done():
				return fmt.Errorf("no exact usage of %s: %w", customer, cmp.Or(err, ctx.Err()))
			}
		}
	}

	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for _, customer := range []string{"acme", "globex"} {
		if err := export(ctx, customer); err != nil {
			fmt.Println(err)
		}
	}
	// Output:
	// acme 700
	// globex 0
}

// unreliable is a storage with a short outage.
type unreliable struct {
	cluster.Storage
	failsOnce atomic.Bool
}

func (u *unreliable) List(ctx context.Context) ([]string, error) {
	if u.failsOnce.Swap(false) {
		return nil, errors.New("connection refused")
	}
	return u.Storage.List(ctx)
}
