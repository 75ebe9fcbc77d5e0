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

// workerTransport is for workers with a backlog. Their http.Client has no Timeout.
func workerTransport(node *cluster.Node, rule *bucket.Rule) *outgoing.Transport {
	return &outgoing.Transport{
		Limiter: node,
		Rule:    rule, // or rule.LowPriority(20), if handlers share it
		MaxWait: time.Hour,
		Timeout: 20 * time.Second, // begins at the turn
	}
}

// requeueFunc puts a job back into the queue, to be done after a delay. That doesn't count as an
// attempt.
type requeueFunc func(job string, delay time.Duration) error

// doOrRequeue does a job, or requeues it if it gets no turn. The delay is at least a minute, because
// RetryAfter may be unknown. It is at most an hour, because an operator may raise a used-up quota.
func doOrRequeue(job string, do func(job string) error, requeue requeueFunc) error {
	err := do(job)
	var noTurn *outgoing.WaitError
	if errors.As(err, &noTurn) {
		return requeue(job, min(max(noTurn.RetryAfter, time.Minute), time.Hour))
	}
	return err
}

// sendOrRequeue is doOrRequeue for a provider without HTTP.
func sendOrRequeue(ctx context.Context, node *cluster.Node, provider *bucket.Rule, host, mail string, send func(mail string) error, requeue requeueFunc) error {
	if d, err := node.Wait(ctx, provider, host, 1); err != nil {
		return requeue(mail, min(max(d.RetryAfter, time.Minute), time.Hour))
	}
	return send(mail)
}

// A pool for one key needs only few workers: 20 calls a second × (5 s + the length of a call), so at
// most about 100 here. Eight start at once, and the quota has room for six jobs. The other two go back
// into the queue.
func ExampleTransport_workers() {
	var received, requeued atomic.Int64
	provider := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { received.Add(1) }))
	defer provider.Close()
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	client := &http.Client{Transport: workerTransport(node, bucket.MustRule("provider", "20/second burst 1; 6/day fixed"))}
	do := func(job string) error {
		response, err := client.Get(provider.URL + job)
		if err != nil {
			return err
		}
		return response.Body.Close()
	}
	requeue := func(string, time.Duration) error { // your job queue takes the place of this function
		requeued.Add(1)
		return nil
	}
	var workers sync.WaitGroup
	for i := range 8 {
		workers.Go(func() {
			if err := doOrRequeue(fmt.Sprint("/orders/", i), do, requeue); err != nil {
				fmt.Println(err)
			}
		})
	}
	workers.Wait()
	fmt.Println(received.Load(), "jobs are sent, and", requeued.Load(), "requeued")

	// Output: 6 jobs are sent, and 2 requeued
}
