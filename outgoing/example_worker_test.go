package outgoing_test

import (
	"context"
	"errors"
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

// retryUntilSent repeats a request until it gets its turn. send must build and send only that one
// request, because all that it does may be repeated.
func retryUntilSent(ctx context.Context, send func(context.Context) error) error {
	for {
		err := send(ctx)
		var noTurn *outgoing.WaitError
		if !errors.As(err, &noTurn) || !noTurn.Timeout() {
			return err
		}
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// workerClient returns a client that follows no redirect. If a redirect got no turn, retryUntilSent
// would repeat the request that led to it, which the provider has already processed.
func workerClient(transport *outgoing.Transport) *http.Client {
	return &http.Client{
		Transport:     transport,
		Timeout:       20 * time.Second,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// Eight workers start at once, but only five calls fit into the queue. The other workers keep their
// jobs, and try again.
func ExampleWaitError() {
	var received atomic.Int64
	provider := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { received.Add(1) }))
	defer provider.Close()
	ctx := context.Background()
	node, err := cluster.Start(ctx, cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	client := workerClient(&outgoing.Transport{
		Limiter: node, Rule: bucket.MustRule("provider", "20/second burst 1"), MaxWait: 250 * time.Millisecond,
	})
	send := func(ctx context.Context) error {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, provider.URL, nil)
		if err != nil {
			return err
		}
		response, err := client.Do(request)
		if err != nil {
			return err
		}
		return response.Body.Close()
	}
	var workers sync.WaitGroup
	for range 8 {
		workers.Go(func() {
			if err := retryUntilSent(ctx, send); err != nil {
				fmt.Println(err)
			}
		})
	}
	workers.Wait()
	fmt.Println(received.Load(), "jobs are sent")

	// Output: 8 jobs are sent
}
