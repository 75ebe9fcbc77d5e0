package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/cmd/demo/internal/cutnet"
	"github.com/shoal-dev/shoal/cmd/demo/internal/dashboard"
	"github.com/shoal-dev/shoal/contrib/credential"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/clock"
)

// demoConfig holds the flags of "demo" without a subcommand.
type demoConfig struct {
	replicas int
	// listen is the balancer's address. Replica i listens on its port plus i, or on an ephemeral
	// port if the port is 0.
	listen         string
	fallbackListen string            // address to use if listen is unavailable; "" if -listen was given
	mysql          credential.Secret // database that lists the continents (a DSN), if any
	zoneRoundTrip  time.Duration     // the round trip between the zones
	requestTimeout time.Duration     // cluster.Config.RequestTimeout
	log            *slog.Logger
}

// defaultRequestTimeout is longer than package cluster's default, because all replicas compete for
// one machine's CPUs. With a shorter timeout, a busy replica would be mistaken for a silent one.
const defaultRequestTimeout = 500 * time.Millisecond

// demo runs several replicas and a load balancer in one process.
type demo struct {
	config demoConfig
	// clusterName is random. Ports are reused, so a replica may find another demo's replica at an
	// address that it remembers, and the two must not form a cluster.
	clusterName string
	secret      *balancerSecret
	net         *cutnet.Net
	balancer    *balancer
	dashboard   *dashboard.Dashboard
	host        string // IP address on which the balancer and the replicas serve clients
	port        int    // the balancer's port, or 0 if all ports are ephemeral
	began       time.Time
	background  sync.WaitGroup // goroutines that wait for a replica to start or stop

	startMu sync.Mutex // held while a replica starts
	closed  bool       // set by close; prevents further starts

	mu            sync.Mutex
	replicas      []*replica // live replicas, sorted by number
	leaving       []*replica
	highestNumber int // the highest number that a replica has had so far
}

// startDemo starts the replicas and the load balancer. On error it leaves nothing running.
func startDemo(ctx context.Context, c demoConfig) (*demo, error) {
	listeners, err := listenAll(c.listen, 1+c.replicas)
	if err != nil && c.fallbackListen != "" {
		c.listen = c.fallbackListen
		listeners, err = listenAll(c.listen, 1+c.replicas)
	}
	if err != nil {
		return nil, err
	}
	d := &demo{config: c, clusterName: "demo-" + randomSuffix(), secret: newBalancerSecret(), net: cutnet.New(c.zoneRoundTrip), began: time.Now()}
	front := listeners[0].Addr().(*net.TCPAddr)
	d.host = front.IP.String()
	if !strings.HasSuffix(c.listen, ":0") {
		d.port = front.Port
	}
	for i, l := range listeners[1:] {
		if _, err := d.start(ctx, l, i+1); err != nil {
			closing, cancel := closeContext(ctx)
			defer cancel()
			err = errors.Join(err, d.close(closing))
			closeAll(listeners)
			return nil, err
		}
	}
	d.dashboard = dashboard.New(d)
	page := http.NewServeMux()
	page.Handle("/", http.StripPrefix(strings.TrimSuffix(dashboardPath, "/"), d.dashboard))
	page.Handle(adminPath, d.adminPage())
	d.balancer = newBalancer(listeners[0], newRoundRobin(nil), d.secret, d.hasConverged, page, c.log)
	return d, nil
}

// start starts a replica that serves clients on l. On error it closes l.
func (d *demo) start(ctx context.Context, l net.Listener, number int) (*replica, error) {
	name := replicaName(number)
	host := d.net.Host(name, zoneName(number))
	pausable := new(clock.Clock)
	r, err := startReplicaOn(clock.With(ctx, pausable), l, replicaConfig{
		Cluster: cluster.Config{
			Name:           name,
			Cluster:        d.clusterName,
			Zone:           zoneName(number),
			Bind:           "127.0.0.1:0",
			Discover:       d.discover,
			RequestTimeout: d.config.requestTimeout,
			TopKeys:        5,
			Log:            d.config.log.With("replica", number),
			Network:        host,
		},
		clientKey: httpmw.KeyFunc(d.secret.clientIP),
		mysql:     d.config.mysql,
		log:       d.config.log,
	})
	if err != nil {
		return nil, err
	}
	r.host, r.clock, r.number = host, pausable, number
	d.mu.Lock()
	defer d.mu.Unlock()
	d.highestNumber = max(d.highestNumber, number)
	d.replicas = append(d.replicas, r)
	slices.SortFunc(d.replicas, func(a, b *replica) int { return a.number - b.number })
	return r, nil
}

// discover returns the gossip addresses of the live replicas. Like the DNS name of a service in
// production, it knows nothing of a split, so the replicas keep trying those on the other side.
func (d *demo) discover(context.Context) (addresses []string, _ error) {
	for _, r := range d.liveReplicas() {
		addresses = append(addresses, r.node.Status().Address)
	}
	return addresses, nil
}

// liveReplicas returns the replicas that were neither stopped nor killed, sorted by number.
func (d *demo) liveReplicas() []*replica {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.replicas)
}

// listenAll listens on n consecutive ports starting at address, or on n ephemeral ports if the port
// of address is 0.
func listenAll(address string, n int) ([]net.Listener, error) {
	host, text, err1 := net.SplitHostPort(address)
	port, err2 := strconv.Atoi(text)
	if err := errors.Join(err1, err2); err != nil {
		return nil, err
	}
	listeners := make([]net.Listener, 0, n)
	for i := range n {
		component := "the load balancer"
		if i > 0 {
			component = replicaName(i)
		}
		if port != 0 {
			text = strconv.Itoa(port + i)
		}
		l, err := listen("-listen", component, net.JoinHostPort(host, text))
		if err != nil {
			closeAll(listeners)
			return nil, err
		}
		listeners = append(listeners, l)
	}
	return listeners, nil
}

func closeAll(listeners []net.Listener) {
	for _, l := range listeners {
		_ = l.Close()
	}
}

// updateBalancer tells the load balancer which replicas are ready.
func (d *demo) updateBalancer() {
	d.mu.Lock()
	defer d.mu.Unlock()
	var addresses []string
	for _, r := range d.replicas {
		if r.ready() && !r.host.IsFrozen() {
			addresses = append(addresses, r.server.address())
		}
	}
	d.balancer.replicas.setAddresses(addresses)
}

func (d *demo) printStarted(io.Writer) {}

func (d *demo) printReady(w io.Writer) {
	front := d.balancer.server.address()
	replicas := d.liveReplicas()
	fmt.Fprintf(w, "Shoal: %s with one set of limits, ready in %.1f s\n\n", pluralize(len(replicas), "replica"), time.Since(d.began).Seconds())
	fmt.Fprintf(w, "  %-14s http://%s%s   open this page, and kill a replica\n", "dashboard", front, dashboardPath)
	fmt.Fprintf(w, "  %-14s http://%s%s   look up acme, and give them a higher quota\n", "admin page", front, adminPath)
	fmt.Fprintf(w, "  %-14s http://%s\n", "load balancer", front)
	for _, r := range replicas {
		fmt.Fprintf(w, "  %-14s http://%s  %s  gossip %s\n", r.node.Status().Name, r.server.address(), zoneName(r.number), r.node.Status().Address)
	}
	fmt.Fprintf(w, `
Try
  curl -i %[1]s/resource/test    # twice: two replicas answer, and only one request is allowed
  for i in $(seq 30); do curl -s -o /dev/null -w '%%{http_code}\n' '%[1]s/try?limit=10/hour&key=alice'; done | sort | uniq -c
  for i in $(seq 10); do curl -s -o /dev/null -w '%%{http_code}\n' '%[1]s/slow?ms=500' & done; wait    # 2 run at the same time
  go run %[2]s load -target http://%[1]s -limit 20/second -keys 10 -rate 500 -duration 10s

Press Ctrl-C to end the demo.
`, front, ownPackage())
}

// ownPackage returns the argument for "go run" that starts this program again.
func ownPackage() string {
	info, ok := debug.ReadBuildInfo()
	if isDownloaded := ok && info.Main.Sum != ""; isDownloaded {
		return info.Path + "@" + info.Main.Version
	}
	return "./cmd/demo"
}

// close shuts the demo down. First the servers finish their running requests. Then all nodes leave
// at the same time, since no replica remains to take over the partitions.
func (d *demo) close(ctx context.Context) error {
	if d.dashboard != nil {
		d.dashboard.Close()
	}
	d.startMu.Lock()
	d.closed = true
	d.startMu.Unlock()
	replicas := d.liveReplicas()
	errs := make([]error, len(replicas)+1)
	if d.balancer != nil {
		errs[len(replicas)] = d.balancer.close(ctx)
	}
	var wg sync.WaitGroup
	for i, r := range replicas {
		wg.Go(func() { errs[i] = r.closeServer(ctx) })
	}
	wg.Wait()
	for _, r := range replicas {
		wg.Go(func() { r.closeNode(ctx) })
	}
	wg.Wait()
	d.background.Wait()
	return errors.Join(errs...)
}
