//go:build linux

package main

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// keys is the number of paying keys, and also that of the barred ones, which are used up or
// blocked.
const keys = 96

const attackerKey = "attacker"

func payingKey(i int) string { return fmt.Sprint("paying-", i%keys) }
func barredKey(i int) string { return fmt.Sprint("barred-", i%keys) }

// load is the clients of a service.
type load struct {
	service *service
	client  http.Client
	began   time.Time
	length  time.Duration // set by stop

	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup

	paying, barred, attacker clients
	besideJob                clients // paying clients of the replica with a batch job
	loop                     LoopRates
}

// clients counts the answers that one kind of client has got until the end of the story.
type clients struct {
	key                 func(i int) string
	ok, refused, failed atomic.Int64

	mu        sync.Mutex
	latencies []time.Duration // of the requests that were ok
}

func (c *clients) recordOK(latency time.Duration) {
	c.ok.Add(1)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.latencies = append(c.latencies, latency)
}

// latency returns a percentile in milliseconds, or 0 if no request was ok.
func (c *clients) latency(percentile int) float64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.latencies) == 0 {
		return 0
	}
	slices.Sort(c.latencies)
	return 1000 * c.latencies[len(c.latencies)*percentile/100].Seconds()
}

func newLoad(s *service) *load {
	l := &load{service: s, began: time.Now()}
	l.client = http.Client{Timeout: s.clientTimeout, Transport: &http.Transport{MaxIdleConnsPerHost: s.clients}}
	l.ctx, l.cancel = context.WithCancel(s.ctx)
	l.paying.key, l.besideJob.key, l.barred.key = payingKey, payingKey, barredKey
	l.attacker.key = func(int) string { return attackerKey }
	l.pace(&l.barred, 10)
	return l
}

// retry starts n clients that send one request after the other.
func (l *load) retry(c *clients, n int, url func() string) {
	for i := range n {
		l.running.Go(func() {
			for l.ctx.Err() == nil {
				l.request(c, i, url())
			}
		})
	}
}

// pace sends requests at a fixed rate, however long the answers take.
func (l *load) pace(c *clients, perSecond int) {
	l.send(c, l.service.anyURL, func() float64 { return 1 / float64(perSecond) })
}

// arrive is pace for independent clients, whose requests arrive at random times.
func (l *load) arrive(c *clients, perSecond int, url func() string) {
	l.send(c, url, func() float64 { return rand.ExpFloat64() / float64(perSecond) })
}

// send starts requests that are gap seconds apart.
func (l *load) send(c *clients, url func() string, gap func() float64) {
	l.running.Go(func() {
		var next time.Duration
		for i := 0; l.ctx.Err() == nil; i++ {
			l.running.Go(func() { l.request(c, i, url()) })
			next += time.Duration(gap() * float64(time.Second))
			l.sleepUntil(next)
		}
	})
}

func (l *load) request(c *clients, i int, url string) {
	began := time.Now()
	status := l.get(url, c.key(i))
	switch {
	case l.ctx.Err() != nil:
	case status == http.StatusOK:
		c.recordOK(time.Since(began))
	case status == http.StatusTooManyRequests:
		c.refused.Add(1)
	default:
		c.failed.Add(1)
	}
}

// get returns the status of the response, or 0 if none came in time.
func (l *load) get(url, key string) (status int) {
	req, _ := http.NewRequest(http.MethodGet, url, nil) // the URL is valid
	req.Header.Set(keyHeader, key)
	resp, err := l.client.Do(req)
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	_, _ = io.Copy(io.Discard, resp.Body) // so that the connection is used again
	return resp.StatusCode
}

func (l *load) sleepUntil(t time.Duration) { sleep(l.ctx, t-time.Since(l.began)) }

// stop waits for the requests that are in flight.
func (l *load) stop() {
	l.cancel()
	l.length = time.Since(l.began)
	l.running.Wait()
	l.client.CloseIdleConnections()
}
