package dashboard

import (
	"context"
	"math"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/loadtest"
)

// load is simulated traffic from several users, spread over all replicas as by a load balancer. It
// calls each replica's node directly, without HTTP.
type load struct {
	number int64
	form   loadForm
	limit  bucket.Limit   // limit per user
	bound  loadtest.Bound // limit to check admissions against; its burst includes the slack
	rule   *bucket.Rule
	// checker models the users' buckets. "Count again" doesn't reset the real buckets, so it must not
	// reset the checker either.
	checker *loadtest.Checker
	users   []string
	cancel  context.CancelFunc

	began   time.Duration
	ended   atomic.Bool
	sent    atomic.Int64                       // requests that the users have sent, answered or not
	allowed [MaxReplicaNumber + 1]atomic.Int64 // allowed requests by replica number
	denied  atomic.Int64
	tally   atomic.Pointer[tally]
}

// tally holds the results since the user pressed "Count again", or since the start of the load.
type tally struct {
	overshootBound *overshootBound
	latency        loadtest.Latency
	allowed        atomic.Int64
	over           atomic.Int64 // allowed over the limit
}

// newLoad returns a load. Each load has its own rule, and so begins with full buckets. last is the
// previous load, or nil.
func newLoad(last *load, f loadForm, now time.Duration) (*load, error) {
	l := &load{form: f, began: now, cancel: func() {}}
	if last != nil {
		l.number = last.number + 1
	}
	var err error
	if l.limit, l.bound, err = f.parse(); err != nil {
		return nil, err
	}
	if l.rule, err = f.rule("load "+strconv.FormatInt(l.number, 10), l.limit); err != nil {
		return nil, err
	}
	l.bound.Burst += l.rule.Slack()
	for i := range f.Users {
		l.users = append(l.users, "user-"+strconv.Itoa(i+1))
	}
	l.checker = loadtest.NewChecker([]loadtest.Bound{l.bound}, f.Users)
	t := l.newTally()
	if last != nil {
		t.overshootBound.inheritFaults(last.tally.Load().overshootBound, now)
	}
	l.tally.Store(t)
	return l, nil
}

func (l *load) newTally() *tally {
	t := &tally{overshootBound: newOvershootBound(l.bound.AsRate(), l.form.Users)}
	t.overshootBound.slack = l.rule.Slack()
	return t
}

// countAgain resets the results shown on the page. The buckets keep their state.
func (l *load) countAgain(now time.Duration) {
	last, t := l.tally.Load(), l.newTally()
	t.overshootBound.inheritFaults(last.overshootBound, now)
	t.overshootBound.inheritForgottenTokens(last.overshootBound, last.over.Load(), now)
	l.tally.Store(t)
}

func (l *load) running() bool { return !l.ended.Load() }

// sustainedRate returns the requests per second that the limit allows in the long run, summed over
// all users.
func (l *load) sustainedRate() float64 {
	return float64(len(l.users)) * float64(l.limit.Count) / l.limit.Per.Seconds()
}

// savedTokens returns how many tokens an idle user can save up, and then spend on top of the sustained
// rate. It is 0 for a window limit, whose unused tokens don't carry over.
func (l *load) savedTokens() int64 {
	if a := l.limit.Algorithm; a == bucket.TokenBucket || a == bucket.LeakyBucket {
		return l.limit.Capacity()
	}
	return 0
}

// minChartRate is the lowest limit, in requests per second of all users together, for which the chart
// shows rates. Under a lower limit, each single request would show as a spike.
const minChartRate = 20

// addsUp reports whether the chart shows the sums of the last minute instead of rates per second. Rates
// are misleading under a limit whose burst exceeds one second's tokens. For example, 600/minute lets 600
// requests pass at once, far above a line at 10 per second.
func (l *load) addsUp() bool {
	perSecond := float64(l.limit.Count) / l.limit.Per.Seconds()
	return l.sustainedRate() < minChartRate || float64(l.limit.Capacity()) > perSecond
}

// totals returns the counts from the start of the load until now. now is the time since epoch.
func (l *load) totals(epoch time.Time, now time.Duration) counts {
	c := counts{Sent: l.sent.Load(), Allowed: map[int]int64{}, Denied: l.denied.Load(), Most: l.maxAllowed(epoch, now)}
	for number := range l.allowed {
		if n := l.allowed[number].Load(); n > 0 {
			c.Allowed[number] = n
		}
	}
	return c
}

// mostInAMinute returns how many requests the limit allows all users in the minute before end, if the
// users were idle before that minute.
func (l *load) mostInAMinute(end time.Time) float64 {
	return float64(len(l.users)) * float64(l.bound.Most(end.Add(-time.Minute).UnixNano()+1, end.UnixNano()))
}

// maxAllowed returns how many requests the limit allows all users from the start of the load until now.
// now and l.began are times since epoch.
func (l *load) maxAllowed(epoch time.Time, now time.Duration) float64 {
	users := float64(len(l.users))
	if l.addsUp() {
		return users * float64(l.bound.Most(epoch.Add(l.began).UnixNano(), epoch.Add(now).UnixNano()))
	}
	// The page draws the slope of this number as the limit's line. If the users' saved tokens counted at
	// once, the line would begin with a very tall spike. So they count only as fast as the users send
	// requests.
	t := (now - l.began).Seconds()
	sent, refilled := 1+float64(l.form.Rate)*t, l.sustainedRate()*t
	return max(refilled, min(sent, users*float64(l.savedTokens())+refilled))
}

// runLoad sends the load until ctx is done. After each loadtest.MaxDuration the load ends if no
// browser shows the page.
func (d *Dashboard) runLoad(ctx context.Context, l *load) {
	for again := true; again; again = ctx.Err() == nil && d.isWatched() {
		loadtest.Run(ctx, l.form.loadtestPlan(), func(i int64, due time.Time) { d.dispatch(l, i, due) })
	}
	l.ended.Store(true)
}

// dispatch sends request i to a replica that is ready. The users take turns.
func (d *Dashboard) dispatch(l *load, i int64, due time.Time) {
	l.sent.Add(1)
	// Pick the replica by multiples of the golden ratio. Unlike round robin, this also spreads each
	// single user's requests evenly.
	_, fraction := math.Modf(float64(i) * math.Phi)
	replicas := *d.replicas.Load()
	first := int(fraction * float64(len(replicas)))
	for next := range replicas {
		r := &replicas[(first+next)%len(replicas)]
		isRunning := !r.Leaving && !r.Frozen && !r.Killed()
		if isRunning && r.Node.Ready() {
			d.sendRequest(l, int(i%int64(len(l.users))), r, due)
			return
		}
	}
}

// sendRequest sends a request of a user to a replica, and counts the answer.
func (d *Dashboard) sendRequest(l *load, user int, r *Replica, due time.Time) {
	asked := d.now()
	decision, err := r.Node.Take(context.Background(), l.rule, l.users[user], 1)
	answered, t := d.now(), l.tally.Load()
	switch {
	case r.Killed() || err != nil:
		return
	case decision.Allowed:
		l.allowed[r.Number].Add(1)
		t.allowed.Add(1)
		if decision.WouldDeny || decision.Path == bucket.PathOff || decision.Limit != l.limit {
			t.overshootBound.recordOverridden()
		}
		if decision.Degraded {
			t.overshootBound.recordDegraded(answered)
		}
		// Count the overshoot only after the calls above have raised the bound. Otherwise the page could
		// see an overshoot above its bound, and report a broken guarantee.
		if l.checker.Admit(user, d.began.Add(asked).UnixNano(), d.began.Add(answered).UnixNano()) {
			t.over.Add(1)
		}
	default:
		l.denied.Add(1)
	}
	t.latency.Add(time.Since(due))
}
