package outgoing_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/waittest"
	"github.com/shoal-dev/shoal/outgoing"
	"github.com/shoal-dev/shoal/test/sim"
)

// This file has a job queue that behaves like River with its defaults, and the workers of the recipes
// "Workers" and "Job queues" in docs/jobs.md.

const (
	riverTimeout     = time.Minute
	riverMaxAttempts = 25
	releaseInterval  = 5 * time.Second // of postponed jobs
	usualCall        = 200 * time.Millisecond
)

// job makes some calls to a provider.
type job struct {
	host     string // the key of its calls
	calls    int
	isUrgent bool // it skips AdmitJob
	resumes  bool // it continues where it stopped

	sent     int // the calls that it needn't repeat
	attempts int
	added    time.Time
}

// snooze is the error with which a worker puts its job back, without using an attempt.
type snooze time.Duration

func (s snooze) Error() string { return fmt.Sprint("snoozed for ", time.Duration(s)) }

func snoozeJob(_ string, delay time.Duration) error { return snooze(delay) }

// worker does a job, or returns a snooze.
type worker func(ctx context.Context, j *job) error

// jobQueue is a user's job queue, and the provider that its jobs call.
type jobQueue struct {
	*sim.Cluster
	rule       *bucket.Rule
	concurrent *bucket.Rule  // the provider's limit on concurrent calls, or nil
	timeout    time.Duration // of a job; 0 for none
	callLength time.Duration
	due        chan *job

	mu           sync.Mutex
	refusal      time.Duration // if not 0, the provider refuses the next call, and asks for this pause
	deletedUntil time.Time     // jobs that were added earlier are deleted
	hosts        map[string]*hostStats
}

// hostStats says what became of the jobs for one host.
type hostStats struct {
	added, done, discarded int
	failedAttempts         int
	neededCalls, sentCalls int
	lastCall, lastDone     time.Time
	longestPause           time.Duration   // between two calls
	latencies              []time.Duration // from adding a job until it is done
}

func newJobQueue(s *sim.Cluster, limits string) *jobQueue {
	return &jobQueue{
		Cluster: s, rule: bucket.MustRule("provider", limits), timeout: riverTimeout, callLength: usualCall,
		due: make(chan *job, 20_000), hosts: map[string]*hostStats{},
	}
}

// update changes the statistics of a host.
func (q *jobQueue) update(host string, change func(*hostStats)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.hosts[host] == nil {
		q.hosts[host] = new(hostStats)
	}
	change(q.hosts[host])
}

func (q *jobQueue) stats(host string) (s hostStats) {
	q.update(host, func(current *hostStats) { s = *current })
	return s
}

func (q *jobQueue) add(count int, j job) {
	j.added = time.Now()
	q.update(j.host, func(s *hostStats) { s.added, s.neededCalls = s.added+count, s.neededCalls+count*j.calls })
	for range count {
		q.due <- new(j)
	}
}

// deleteAll deletes the jobs that were added so far, and forgets their statistics.
func (q *jobQueue) deleteAll() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.deletedUntil = time.Now()
	clear(q.hosts)
}

func (q *jobQueue) isDeleted(j *job) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return j.added.Before(q.deletedUntil)
}

// putBack releases a job with the first batch after a delay.
func (q *jobQueue) putBack(j *job, delay time.Duration) {
	release := time.Now().Add(delay + releaseInterval - 1).Truncate(releaseInterval)
	time.AfterFunc(time.Until(release), func() { q.due <- j })
}

// start starts workers, which run until stop is called or the test ends. stop cancels their jobs.
func (q *jobQueue) start(count int, work worker) (stop func()) {
	return waittest.NewBacklog(q).Start(count, func(ctx context.Context, _ int) error {
		select {
		case j := <-q.due:
			q.try(ctx, j, work)
		case <-ctx.Done():
		}
		return nil
	}).Stop
}

// try runs a job once.
func (q *jobQueue) try(ctx context.Context, j *job, work worker) {
	if q.isDeleted(j) {
		return
	}
	if q.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, q.timeout)
		defer cancel()
	}
	err := work(ctx, j)
	if q.isDeleted(j) {
		return
	}
	if delay, ok := errors.AsType[snooze](err); ok {
		q.putBack(j, time.Duration(delay))
		return
	}
	q.update(j.host, func(s *hostStats) {
		if err == nil {
			s.done, s.lastDone, s.latencies = s.done+1, time.Now(), append(s.latencies, time.Since(j.added))
			return
		}
		s.failedAttempts++
		j.attempts++
		if j.attempts == riverMaxAttempts {
			s.discarded++
			return
		}
		q.putBack(j, time.Duration(j.attempts*j.attempts*j.attempts*j.attempts)*time.Second)
	})
}

// await waits until all jobs for a host are done or discarded, and ends the test after the timeout.
func (q *jobQueue) await(host string, timeout time.Duration) hostStats {
	q.Helper()
	for deadline := time.Now().Add(timeout); ; time.Sleep(min(time.Second, timeout/10)) {
		s := q.stats(host)
		if s.done+s.discarded == s.added {
			return s
		}
		if time.Now().After(deadline) {
			q.Fatalf("after %v, %d of %d jobs are done, with %d calls and %d failed attempts", timeout, s.done, s.added, s.sentCalls, s.failedAttempts)
		}
	}
}

func (q *jobQueue) wantDone(host string, least, most int) {
	q.Helper()
	if got := q.stats(host).done; got < least || got > most {
		q.Errorf("at %s, %d jobs for %s are done, want %d to %d", time.Now().UTC().Format(time.Stamp), got, host, least, most)
	}
}

// wantLatency checks that all jobs for a host are done, each within the given time.
func (q *jobQueue) wantLatency(host string, most time.Duration) {
	q.Helper()
	got := slices.Max(q.await(host, most).latencies)
	q.Logf("a job for %s takes up to %v", host, got)
	if got > most {
		q.Errorf("want at most %v", most)
	}
}

// refuseNext makes the provider refuse its next call, and ask for a pause.
func (q *jobQueue) refuseNext(pause time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.refusal = pause
}

// receive is the provider's end of a call.
func (q *jobQueue) receive(ctx context.Context, host string) error {
	var pause time.Duration
	q.update(host, func(s *hostStats) {
		if !s.lastCall.IsZero() {
			s.longestPause = max(s.longestPause, time.Since(s.lastCall))
		}
		s.sentCalls, s.lastCall = s.sentCalls+1, time.Now()
		pause, q.refusal = q.refusal, 0
	})
	if err := working(q.callLength)(ctx); err != nil || pause == 0 {
		return err
	}
	return refusedWith(tryResult(http.StatusTooManyRequests, "Retry-After", fmt.Sprint(pause.Seconds())))
}

// transport returns the printed transport, which leads to the provider.
func (q *jobQueue) transport(node *cluster.Node) *outgoing.Transport {
	transport := workerTransport(node, q.rule)
	transport.Concurrent, transport.Pause = q.concurrent, outgoing.RetryAfter
	transport.Base = sender(func(r *http.Request) (*http.Response, error) { return respond(q.receive(r.Context(), r.URL.Host)) })
	return transport
}

// do makes the calls of a job. A job that resumes requeues itself after a WaitError, and before its
// timeout.
func (j *job) do(ctx context.Context, transport *outgoing.Transport) error {
	if !j.resumes {
		j.sent = 0
	}
	for ; j.sent < j.calls; j.sent++ {
		if deadline, ok := ctx.Deadline(); j.resumes && ok && time.Until(deadline) < transport.Timeout {
			return snooze(0)
		}
		r, _ := http.NewRequestWithContext(ctx, "POST", "https://"+j.host, nil)
		err := resultOf(transport.RoundTrip(r))
		if _, noTurn := errors.AsType[*outgoing.WaitError](err); noTurn && j.resumes {
			return snooze(0)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// workerRecipe returns the worker for one replica.
type workerRecipe func(q *jobQueue, node *cluster.Node) worker

// requeueing is the worker of the recipe "Workers".
func requeueing(q *jobQueue, node *cluster.Node) worker { return requeueingWith(q.transport(node)) }

func requeueingWith(transport *outgoing.Transport) worker {
	return func(ctx context.Context, j *job) error {
		return doOrRequeue(j.host, func(string) error { return j.do(ctx, transport) }, snoozeJob)
	}
}

// mailing is the same without HTTP, for jobs of one call.
func mailing(q *jobQueue, node *cluster.Node) worker {
	return func(ctx context.Context, j *job) error {
		send := func(string) error { return q.receive(ctx, j.host) }
		return sendOrRequeue(ctx, node, q.rule, j.host, "a mail", send, snoozeJob)
	}
}

// admitting is the worker of the recipe "Job queues". The printed one differs only in River's types,
// and runs in test/integration/jobqueues.
func admitting(q *jobQueue, node *cluster.Node) worker {
	transport := q.transport(node)
	return admittingTo(transport, func(ctx context.Context, j *job) error { return j.do(ctx, transport) })
}

// admittingWithSlot is the same for a transport with Concurrent: a job holds a slot of a second rule.
func admittingWithSlot(q *jobQueue, node *cluster.Node) worker {
	return admittingAtMost(q.concurrent.Capacity(), q, node)
}

func admittingAtMost(jobs int64, q *jobQueue, node *cluster.Node) worker {
	transport, jobSlots := q.transport(node), slotsRule("provider jobs", float64(jobs))
	return admittingTo(transport, func(ctx context.Context, j *job) error {
		slotCtx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		release, _, err := node.AcquireWait(slotCtx, jobSlots, j.host)
		if errors.Is(err, context.DeadlineExceeded) {
			return snooze(time.Second)
		}
		if err != nil {
			return err
		}
		defer release()
		return j.do(ctx, transport)
	})
}

// admittingTo passes on the jobs that AdmitJob admits, and the urgent ones.
func admittingTo(transport *outgoing.Transport, work worker) worker {
	return func(ctx context.Context, j *job) error {
		if j.isUrgent {
			return work(ctx, j)
		}
		delay, err := transport.Limiter.AdmitJob(ctx, transport.Rule, j.host, 1)
		if err != nil {
			return err
		}
		if delay > 0 {
			return snooze(delay)
		}
		return work(ctx, j)
	}
}
