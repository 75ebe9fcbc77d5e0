// Package jobqueues lets River and asynq work at a provider's pace, as docs/jobs.md describes. Copy
// this file, and the one for your queue.
package jobqueues

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/outgoing"
)

// This file has what the examples for River and asynq share: a provider, and a job that calls it.

// newTransport returns the workers' transport. The provider limits each account separately.
func newTransport(node bucket.Limiter) *outgoing.Transport {
	return &outgoing.Transport{
		Limiter: node,
		Rule:    bucket.MustRule("provider", "20/second burst 1"),
		Key:     func(r *http.Request) string { return r.Header.Get("Account") },
		MaxWait: time.Hour,
		Timeout: 20 * time.Second, // of a call, without the wait for its turn
	}
}

// SyncArgs describes a job that fetches one order of an account.
type SyncArgs struct {
	Account string
	URL     string // of the order
}

// syncer runs the jobs that SyncArgs describes.
type syncer struct {
	node      bucket.Limiter // a *cluster.Node
	transport *outgoing.Transport
}

// sync makes the three calls of a job.
func (s *syncer) sync(ctx context.Context, args SyncArgs) error {
	client := &http.Client{Transport: s.transport} // a Timeout here would include the wait for a turn
	for _, part := range []string{"/items", "/payments", "/shipments"} {
		r, err := http.NewRequestWithContext(ctx, "GET", args.URL+part, nil)
		if err != nil {
			return err
		}
		r.Header.Set("Account", args.Account)
		response, err := client.Do(r)
		if err != nil {
			return err
		}
		response.Body.Close()
		if response.StatusCode != http.StatusOK {
			return fmt.Errorf("fetching %s: %s", part, response.Status)
		}
	}
	return nil
}
