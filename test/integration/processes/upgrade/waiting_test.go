//go:build nightly

package upgrade

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/waittest"
	"github.com/shoal-dev/shoal/test/processes/child"
	"github.com/shoal-dev/shoal/test/processes/earlier"
	"github.com/shoal-dev/shoal/test/processes/replica"
)

const (
	// workersOfALine wait for 6 s each, which is long enough for a ticket.
	workersOfALine = 30
	// patience is how long a caller with a ticket waits.
	patience = 2 * time.Minute
	// reportDelay is how late a busy machine may tell the test of a call.
	reportDelay = 2 * time.Second
	// retryDelay is the pause of a caller whose replica is away.
	retryDelay = 100 * time.Millisecond
)

// Workers wait for their turns at both builds, through an upgrade and a rollback. Together they keep each
// limit, and none of them fails. It needs a machine that is mostly idle.
func TestBacklogsOfEarlierCommit(t *testing.T) {
	old, this, names := earlier.Test(t, "replica_test.go"), os.Args[0], []string{"a", "b", "c"}
	s := newService(t, "")
	s.start(old, names...)
	w := &workers{t: t}
	w.use(s)
	defer w.stop()
	for provider := range providers {
		w.startLine(Line{provider, "Wait"}, w.waitInGo)
		w.startLine(Line{provider, "tickets"}, w.waitWithTicket)
		w.startLine(Line{provider, "all ways"}, w.waitInGo, w.waitWithTicket, w.waitInOneCall)
	}
	w.awaitCalls()
	for _, program := range []string{this, old} {
		for _, name := range names {
			leaving := s.remove(name)
			w.use(s)
			leaving.stop()
			s.start(program, name)
			w.use(s)
			w.awaitCalls()
		}
	}
	w.stop()
	for _, l := range w.lines {
		l.checkRate(t)
		l.checkCharges(t, s.replicas[names[0]])
	}
}

// workers wait for turns at whichever replicas run.
type workers struct {
	t        *testing.T
	lines    []*line
	replicas atomic.Pointer[[]*process]
}

func (w *workers) use(s *service) { w.replicas.Store(new(slices.Collect(maps.Values(s.replicas)))) }

func (w *workers) anyReplica() *child.Process { return pick(*w.replicas.Load()).Process }

// stop lets each worker finish its call.
func (w *workers) stop() {
	var finishing sync.WaitGroup
	for _, l := range w.lines {
		finishing.Go(l.Finish)
	}
	finishing.Wait()
}

// startLine starts the workers of a line, which take turns at the ways to wait.
func (w *workers) startLine(id Line, ways ...func(Line) error) {
	l := &line{id, waittest.NewBacklog(w.t)}
	w.lines = append(w.lines, l)
	l.Start(workersOfALine, func(_ context.Context, i int) error {
		if err := ways[i%len(ways)](id); err != nil {
			return fmt.Errorf("%v: %w", l, err)
		}
		return nil
	})
}

// awaitCalls waits until each line has had a turn for each worker.
func (w *workers) awaitCalls() {
	before := map[*line]int{}
	for _, l := range w.lines {
		before[l] = l.Len()
	}
	must(w.t, replica.Await(func([]replica.State) error {
		for _, l := range w.lines {
			if calls := l.Len() - before[l]; calls < workersOfALine {
				return fmt.Errorf("%v: the workers have made %d further calls, want %d", l, calls, workersOfALine)
			}
		}
		return nil
	}))
}

// waitInGo calls Node.Wait, and moves to another replica if its own stops.
func (w *workers) waitInGo(l Line) error {
	for ; ; time.Sleep(retryDelay) {
		result, err := child.Call[Line, WaitResult](w.anyReplica(), "Wait", l)
		if result.Failure != "" {
			return fmt.Errorf("Wait: %s", result.Failure)
		}
		if err == nil && !result.IsClosed {
			return nil
		}
	}
}

// waitInOneCall calls /wait without a ticket. It repeats the call after a denial, as after a failure.
func (w *workers) waitInOneCall(l Line) error {
	for deadline := time.Now().Add(patience); time.Now().Before(deadline); {
		reply := w.postWait(l, map[string]any{"wait": 25})
		switch reply.Status {
		case http.StatusOK:
			return nil
		case http.StatusTooManyRequests, http.StatusServiceUnavailable:
			time.Sleep(retryDelay)
		default:
			return reply
		}
	}
	return fmt.Errorf("no turn within %v", patience)
}

// waitWithTicket follows the table in docs/json-api.md. Like the clients, it keeps its first ticket.
func (w *workers) waitWithTicket(l Line) error {
	fields := map[string]any{}
	for deadline := time.Now().Add(patience); time.Now().Before(deadline); {
		fields["book_within"] = max(0, time.Until(deadline).Seconds())
		reply := w.postWait(l, fields)
		switch reply.Status {
		case http.StatusOK:
			return nil
		case http.StatusAccepted:
			if fields["receipt"] == nil {
				fields["receipt"] = reply.Receipt
			}
		case http.StatusTooManyRequests:
			if reply.RetryAfter >= time.Until(deadline).Seconds() {
				return reply
			}
			delete(fields, "receipt")
		case http.StatusServiceUnavailable:
			time.Sleep(retryDelay)
		default:
			return reply
		}
		time.Sleep(time.Duration(reply.RetryAfter * float64(time.Second)))
	}
	return fmt.Errorf("no turn within %v", patience)
}

// waitReply is a reply to /wait. It is an error if a caller can't go on after it.
type waitReply struct {
	Reply      `json:"-"`
	Receipt    string
	RetryAfter float64 `json:"retry_after"`
}

func (r waitReply) Error() string { return fmt.Sprintf("/wait: status %d: %s", r.Status, r.Body) }

// postWait calls /wait at any replica. If that has stopped, the status is 503, as from a load balancer.
func (w *workers) postWait(l Line, fields map[string]any) (r waitReply) {
	fields["rule"], fields["key"] = providers[l.Provider].Name(), l.Key
	body, err := json.Marshal(fields)
	if err != nil {
		w.t.Error(err)
	}
	if r.Reply, err = child.Call[Post, Reply](w.anyReplica(), "Try", Post{"/wait", body}); err != nil {
		r.Status = http.StatusServiceUnavailable
	} else if err := json.Unmarshal(r.Body, &r); err != nil {
		w.t.Errorf("%v: %v", r, err)
	}
	return r
}

// A line has the workers of one key.
type line struct {
	Line
	*waittest.Backlog
}

func (l *line) String() string { return providers[l.Provider].Name() + ", " + l.Key }

// mostCalls returns how many calls the rule's first limit lets pass from one time to another.
func (l *line) mostCalls(from, to time.Time) int64 {
	limit := providers[l.Provider].Limits()[0]
	if limit.Aligned {
		windows := 1 + to.Truncate(limit.Per).Sub(from.Truncate(limit.Per))/limit.Per
		return int64(windows) * limit.Count
	}
	return limit.Burst + int64(to.Sub(from))*limit.Count/int64(limit.Per)
}

// checkRate checks the calls between any two.
func (l *line) checkRate(t *testing.T) {
	calls := l.Calls()
	first, last := calls[0].Time, calls[len(calls)-1].Time
	t.Logf("%v: %d calls of at most %d; the longest wait is %v", l, l.Len(), l.mostCalls(first, last), l.LongestJob().Round(100*time.Millisecond))
	for i, to := range calls {
		for j, from := range calls[:i] {
			if got, want := int64(i-j+1), l.mostCalls(from.Time.Add(-reportDelay), to.Time); got > want {
				t.Errorf("%v: %d calls from %v to %v after the first, want at most %d", l, got, from.Time.Sub(first), to.Time.Sub(first), want)
				return
			}
		}
	}
}

// checkCharges checks that the quota has counted each call.
func (l *line) checkCharges(t *testing.T, p *process) {
	usage, err := p.post("/usage", map[string]any{"rule": providers[l.Provider].Name(), "key": l.Key})
	must(t, err)
	used, calls := usage.Limits[1].Used, int64(l.Len())
	t.Logf("%v: %d charges", l, used)
	if used < calls {
		t.Errorf("%v: %d calls have used %d of the quota, want at least as much", l, calls, used)
	}
}
