package outgoing_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/outgoing"
)

// workerTransport is for workers with a backlog. Their http.Client has no Timeout.
func workerTransport(node *cluster.Node, rule *bucket.Rule) *outgoing.Transport {
	return &outgoing.Transport{Limiter: node, Rule: rule, MaxWait: time.Hour, Timeout: 20 * time.Second}
}

// Eight workers start at once. Each waits for its turn, and only then its timeout begins.
func ExampleTransport_workers() {
	var received atomic.Int64
	provider := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { received.Add(1) }))
	defer provider.Close()
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	client := &http.Client{Transport: workerTransport(node, bucket.MustRule("provider", "20/second burst 1"))}
	var workers sync.WaitGroup
	for range 8 {
		workers.Go(func() {
			response, err := client.Get(provider.URL)
			if err != nil {
				fmt.Println(err)
				return
			}
			response.Body.Close()
		})
	}
	workers.Wait()
	fmt.Println(received.Load(), "jobs are sent")

	// Output: 8 jobs are sent
}
