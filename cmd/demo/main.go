// Demo runs several replicas of a small web service behind a load balancer. All replicas share
// one set of limits.
//
//	go run ./cmd/demo            three replicas and a load balancer in one process
//	go run ./cmd/demo replica    one replica; several of these processes form a cluster
//	go run ./cmd/demo load       sends load, and checks that the server keeps the limit
//	go run ./cmd/demo -h         lists all flags
//
// Each replica has a cluster.Node with its own sockets, as in production: replicas find each other
// by gossip, and ask each other over gRPC. The first command differs only in running all replicas
// in one process, so that the dashboard at /_shoal/ of the load balancer can start, stop, freeze,
// kill and split them, or kill one of their two zones. The load balancer sends each request to the
// next replica. The header X-Served-By names the replica that answered. With -distance 100ms the
// zones are as far apart as two regions. The admin page is at /_shoal/admin/, for visitors from
// this host.
//
// # Routes
//
//	GET        /                a list of the routes
//	GET        /test            no limit
//	GET, POST  /resource/test   1 per 10 second for each client, both methods together
//	GET        /resource/other  1 per second for each client, the default below /resource
//	GET        /slow            2 concurrent requests for each user: ?ms=500&user=alice
//	GET        /quota           the monthly quota of a customer's plan: ?customer=acme
//	GET, POST  /try             any limit for any key: ?limit=10/minute&key=alice&cost=1
//	GET        /tutorial/...    the services of four tutorials; see package tutorials
//	GET        /tour/...
//	GET        /snippet/...
//	GET        /continents      5 in 60 s for each user: curl -u john_doe:EXAMPLE_PASSWORD
//	GET        /cluster         the members, and a hash of the assignment of partitions
//	GET        /metrics         the metrics of the replica for Prometheus
//	GET        /healthz         200 while the process can answer
//	GET        /readyz          200 if the replica should receive requests, else 503
//
// /try accepts the text of any rule, for example 5/minute sliding, 2 concurrent, or
// 5/second; penalty 3/hour; mode shadow.
//
// A client is an IP address. The X-Forwarded-For header is trusted only if the demo's own load
// balancer or a proxy in -trusted-proxies has written it.
//
// # Shutdown
//
// SIGINT and SIGTERM shut the program down in this order: the replica reports that it is not ready,
// but keeps serving for the duration of -linger; running requests finish; the partitions move to
// other replicas. Only a second SIGINT (Ctrl-C) skips these steps. The exit code is 0, or 1 after an
// error such as a port in use, or 2 if the command line is wrong. One line on standard error
// describes the error.
package main

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"
	"time"
	_ "time/tzdata" // for limits with a time zone, if the host has no time zone database

	"github.com/shoal-dev/shoal/cmd/internal/shutdown"
)

func main() {
	os.Exit(run(shutdown.OnSignal(), os.Args[1:], os.Stdout, os.Stderr))
}

// run runs a command until it finishes or ctx is done, and returns the exit code.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	var usage usageError
	switch err := runCommand(ctx, args, stdout, stderr); {
	case err == nil, errors.Is(err, flag.ErrHelp):
		return 0
	case errors.As(err, &usage):
		fmt.Fprintf(stderr, "demo: %s (-h lists the flags)\n", oneLine(err))
		return 2
	default:
		fmt.Fprintf(stderr, "demo: %s\n", oneLine(err))
		return 1
	}
}

// oneLine returns the text of err with its lines joined by semicolons.
func oneLine(err error) string { return strings.ReplaceAll(err.Error(), "\n", "; ") }

func runCommand(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	if len(args) > 0 && args[0] == "load" {
		return runLoad(ctx, args[1:], stdout, stderr)
	}
	s, err := start(ctx, args, stdout, stderr)
	if err != nil && ctx.Err() != nil {
		return nil // interrupted
	}
	if err != nil {
		return err
	}
	return serveUntilDone(ctx, s, stdout)
}

func start(ctx context.Context, args []string, stdout, stderr io.Writer) (service, error) {
	if len(args) > 0 && args[0] == "replica" {
		c, err := parseReplica(args[1:], stdout, stderr)
		if err != nil {
			return nil, err
		}
		// A closed stdout or stderr must not kill a replica before it has handed its counts over. The
		// other commands have no counts to hand over.
		shutdown.IgnoreBrokenPipe()
		return startReplica(ctx, c)
	}
	c, err := parseDemo(args, stdout, stderr)
	if err != nil {
		return nil, err
	}
	return startDemo(ctx, c)
}

// service is a started demo or replica.
type service interface {
	printStarted(w io.Writer)
	waitReady(ctx context.Context) error
	printReady(w io.Writer)
	close(ctx context.Context) error
}

// serveUntilDone runs a service until ctx is done, and closes the service.
func serveUntilDone(ctx context.Context, s service, stdout io.Writer) error {
	s.printStarted(stdout)
	err := s.waitReady(ctx)
	if err == nil {
		s.printReady(stdout)
		<-ctx.Done()
	}
	if ctx.Err() != nil {
		err = nil // interrupted
	}
	closing, cancel := closeContext(ctx)
	defer cancel()
	return errors.Join(err, s.close(closing))
}

// closeTimeout limits the shutdown. It allows for the maximum -linger, the longest request, and 10
// s for cluster.Node.Close.
const closeTimeout = maxLinger + drainTimeout + 10*time.Second

// closeContext returns a context for the shutdown. It expires after closeTimeout, and ignores the
// cancellation of ctx.
func closeContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
}

// pollUntil calls done every few milliseconds until it returns true or ctx ends.
func pollUntil(ctx context.Context, done func() bool) error {
	ticker := time.NewTicker(10 * time.Millisecond)
	defer ticker.Stop()
	for !done() {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-ticker.C:
		}
	}
	return nil
}

// randomSuffix returns a few characters that set the names of this run apart from those of others.
func randomSuffix() string { return strings.ToLower(rand.Text()[:8]) }

// sleep returns true after the time d, or false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}
