//go:build linux

package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/shoal-dev/shoal/test/processes/child"
)

// Replica is a process of the service. The parent calls its methods.
type Replica struct {
	limiter limiter
	server  http.Server
	stopJob context.CancelFunc
}

// Settings is the argument of Start.
type Settings struct {
	Limiter string
	Rules   Rules
	Bind    string
	Seeds   []string      // the replicas, or the Redis server
	Journal string        // a file that gets the key of each served request, and outlasts SIGKILL
	Work    int           // see calibrate
	Query   time.Duration // that a handler waits before its work
}

// Start returns the URL of the replica once it is ready.
func (r *Replica) Start(s Settings, url *string) (err error) {
	r.limiter, err = newLimiter(s)
	if err != nil {
		return err
	}
	journal, err := os.OpenFile(s.Journal, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	r.server.Handler = r.limiter.wrap(http.HandlerFunc(func(_ http.ResponseWriter, req *http.Request) {
		fmt.Fprintln(journal, req.Header.Get(keyHeader))
		time.Sleep(s.Query)
		compute(s.Work)
	}))
	go r.server.Serve(listener) // until Stop, or the end of the process
	*url = "http://" + listener.Addr().String()
	return nil
}

// Prepare gives the keys their usage from before the story.
func (r *Replica) Prepare(child.None, *child.None) error {
	ctx := context.Background()
	errs := []error{r.limiter.charge(ctx, attackerKey, usedBefore)}
	for i := range keys {
		errs = append(errs, r.limiter.charge(ctx, payingKey(i), usedBefore))
		if i%2 == 0 {
			errs = append(errs, r.limiter.charge(ctx, barredKey(i), quota))
		} else {
			errs = append(errs, r.limiter.block(ctx, barredKey(i)))
		}
	}
	return errors.Join(errs...)
}

// Charged returns the tokens that a key has used since Prepare.
func (r *Replica) Charged(key string, tokens *int64) error {
	used, err := r.limiter.usage(context.Background(), key)
	*tokens = used - usedBefore
	return err
}

// State returns the state of the limiter.
func (r *Replica) State(_ child.None, s *State) error {
	*s = r.limiter.state()
	return nil
}

// Drain closes the HTTP port, and waits for the running requests.
func (r *Replica) Drain(child.None, *child.None) error {
	return r.server.Shutdown(context.Background())
}

// Stop is the orderly shutdown of a deploy.
func (r *Replica) Stop(child.None, *child.None) error {
	defer r.limiter.Close() // the audit counts its warning, and what is lost
	return r.server.Shutdown(context.Background())
}

func compute(work int) {
	var sum [sha256.Size]byte
	for range work {
		sum = sha256.Sum256(sum[:])
	}
}

const handlerDuration = 3 * time.Millisecond

// calibrate returns the work for which compute takes handlerDuration on this machine.
func calibrate() (work int) {
	const sample = 1000
	fastest := time.Hour
	for range 500 {
		began := time.Now()
		compute(sample)
		fastest = min(fastest, time.Since(began))
	}
	return int(sample * handlerDuration / fastest)
}
