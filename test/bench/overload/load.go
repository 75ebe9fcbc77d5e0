//go:build linux

package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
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
}

// clients counts the answers that one kind of client has got until the end of the story.
type clients struct {
	key                 func(i int) string
	ok, refused, failed atomic.Int64
}

func newLoad(s *service) *load {
	l := &load{service: s, began: time.Now()}
	l.client = http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{MaxIdleConnsPerHost: s.clients}}
	l.ctx, l.cancel = context.WithCancel(s.ctx)
	l.paying.key, l.barred.key = payingKey, barredKey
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
	l.running.Go(func() {
		for i := 0; l.ctx.Err() == nil; i++ {
			l.running.Go(func() { l.request(c, i, l.service.anyURL()) })
			l.sleepUntil(time.Duration(i+1) * time.Second / time.Duration(perSecond))
		}
	})
}

func (l *load) request(c *clients, i int, url string) {
	status := l.get(url, c.key(i))
	switch {
	case l.ctx.Err() != nil:
	case status == http.StatusOK:
		c.ok.Add(1)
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

// stop waits for the requests that are under way.
func (l *load) stop() {
	l.cancel()
	l.length = time.Since(l.began)
	l.running.Wait()
	l.client.CloseIdleConnections()
}
