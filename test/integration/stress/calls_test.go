package stress_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/lag"
	"github.com/shoal-dev/shoal/outgoing"
	"github.com/shoal-dev/shoal/test/sim"
)

// replica is a node with its frontends.
type replica struct {
	*cluster.Node
	exact      map[*key]http.Handler
	slots      map[*slotKey]http.Handler
	transports map[*slotKey]*outgoing.Transport
	unjudged   []http.Handler
}

// roundTripper is a provider that needs no socket.
type roundTripper func()

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) {
	f()
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody, Request: r}, nil
}

func (l *load) newReplica(node *cluster.Node) *replica {
	r := &replica{Node: node, exact: map[*key]http.Handler{}, slots: map[*slotKey]http.Handler{}, transports: map[*slotKey]*outgoing.Transport{}}
	answer := func(work func()) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			work()
			w.WriteHeader(pick([]int{http.StatusOK, http.StatusUnauthorized}))
		})
	}
	for _, k := range l.keys.exact {
		r.exact[k] = httpmw.New(node, httpmw.Const(k.name)).With(k.rule).Wrap(answer(func() {}))
	}
	for _, k := range l.keys.slots {
		hold := func() { k.hold(l.t) }
		r.slots[k] = httpmw.New(node, httpmw.Const(k.name)).With(k.rule).Wrap(answer(hold))
		r.transports[k] = &outgoing.Transport{
			Limiter: node, Rule: l.keys.provider, Concurrent: k.rule, MaxWait: 20 * time.Millisecond,
			Key: func(*http.Request) string { return k.name }, Base: roundTripper(hold),
		}
	}
	for _, k := range l.keys.unjudged {
		limits := httpmw.New(node, httpmw.Const(k.name))
		r.unjudged = append(r.unjudged, limits.With(k.rule).With(l.keys.provider).Wrap(answer(pause)))
		if len(k.rule.Penalties()) == 0 {
			failures := limits.With(k.rule, httpmw.OnlyStatus(http.StatusUnauthorized))
			r.unjudged = append(r.unjudged, failures.Wrap(answer(pause)))
		}
	}
	return r
}

// serve sends a request to a handler, and reports whether it was admitted.
func serve(ctx context.Context, h http.Handler) bool {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil))
	return w.Code == http.StatusOK || w.Code == http.StatusUnauthorized
}

// check fails the test if a call that can't fail has failed.
func (l *load) check(err error) {
	if isLeaver := errors.Is(err, bucket.ErrClosed) && l.isMoving.Load(); err != nil && !isLeaver {
		l.t.Error(err)
	}
}

// takeExactly charges a key that gets no refunds.
func (l *load) takeExactly(r *replica) {
	k, began := pick(l.keys.exact), time.Now()
	call := pick([]func(context.Context, *bucket.Rule, string, int64) (bucket.Decision, error){r.Take, r.TakeAtMost})
	d, err := call(l.t.Context(), k.rule, k.name, 1+rand.N[int64](3))
	l.check(err)
	if d.Allowed {
		k.record(admission{interval: since(began), kept: d.Receipt.Tokens()})
	}
}

// takeThroughFrontends charges a key that gets no refunds, by Wait or httpmw.
func (l *load) takeThroughFrontends(r *replica) {
	k, began := pick(l.keys.exact), time.Now()
	var isAdmitted bool
	if rand.N(4) == 0 && !l.isMoving.Load() { // Close would cancel the turn, which is a refund
		_, err := r.Wait(l.t.Context(), k.rule, k.name, 1)
		l.check(err)
		isAdmitted = err == nil
	} else {
		isAdmitted = serve(l.t.Context(), r.exact[k])
	}
	if isAdmitted {
		k.record(admission{interval: since(began), kept: 1})
	}
}

// takeAndRefund charges a key, and later gives none, some or all of the tokens back. It empties the
// bucket before and after that, so that any token too many passes in a short span.
func (l *load) takeAndRefund(r *replica, k *key) {
	const reserved = 2
	k.awaitMoment()
	began := time.Now()
	d, err := r.Take(l.t.Context(), k.rule, k.name, reserved)
	l.check(err)
	if !d.Allowed {
		return
	}
	a := admission{interval: since(began), kept: rand.N[int64](reserved + 1)}
	a.ended = a.ended.Add(d.Delay) // the age of a charge in a leaky bucket counts from its turn

	time.Sleep(rand.N(pick([]time.Duration{k.limit.Per / 4, k.limit.Per, 3 * k.limit.Per})))
	l.takeTheRest(k)
	began = time.Now()
	settled, err := r.Settle(l.t.Context(), d.Receipt, a.kept)
	l.check(err)
	a.refund = refund{since(began), reserved - a.kept}
	if d.Degraded || settled.Degraded {
		a.refund.ended = a.refund.ended.Add(lag.MaxTimeout) // a report delivers it after the call
	}
	k.record(a)
	l.takeTheRest(k)
}

// awaitMoment sleeps until a random moment of a window, because under constant pressure all tokens
// would pass at its beginning. It favors the end, where the date of a charge matters most.
func (k *key) awaitMoment() {
	if !k.limit.Aligned || rand.N(2) == 0 {
		time.Sleep(rand.N(k.limit.Per))
		return
	}
	end := time.Now().Truncate(k.limit.Per).Add(k.limit.Per)
	time.Sleep(time.Until(end) - rand.N(4*sim.Latency))
}

// takeTheRest takes all tokens that a key has, through any replica.
func (l *load) takeTheRest(k *key) {
	began := time.Now()
	d, err := pick(*l.replicas.Load()).TakeAtMost(l.t.Context(), k.rule, k.name, k.limit.Count)
	l.check(err)
	if d.Allowed {
		k.record(admission{interval: since(began), kept: d.Receipt.Tokens()})
	}
}

// holdSlot asks for a slot in any of the ways that needn't get one.
func (l *load) holdSlot(r *replica) {
	ctx, cancel := context.WithTimeout(l.t.Context(), pick([]time.Duration{200 * time.Microsecond, 5 * time.Millisecond, time.Second}))
	defer cancel()
	switch k := pick(l.keys.slots); rand.N(4) {
	case 0:
		serve(ctx, r.slots[k])
	case 1:
		request, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://provider.invalid/", nil)
		if response, err := r.transports[k].RoundTrip(request); err == nil {
			response.Body.Close()
		}
	default:
		acquire := pick([]func(context.Context, *bucket.Rule, string) (func(), bucket.Decision, error){r.Acquire, r.AcquireWait})
		release, d, _ := acquire(ctx, k.rule, k.name)
		defer release()
		if d.Allowed {
			k.hold(l.t)
		}
	}
}

// waitForSlot waits for a slot, which must come.
func (l *load) waitForSlot(r *replica) {
	k := pick(l.keys.slots)
	release, _, err := r.AcquireWait(l.t.Context(), k.rule, k.name)
	defer release()
	l.check(err)
	if err == nil {
		k.hold(l.t)
	}
}

// callAnything makes any call, with a deadline that may end during it. The call must only return,
// and leave nothing behind.
func (l *load) callAnything(r *replica) {
	ctx, cancel := context.WithTimeout(l.t.Context(), pick([]time.Duration{100 * time.Microsecond, 200 * time.Microsecond, 20 * time.Millisecond}))
	defer cancel()
	k, other, tokens := pick(l.keys.unjudged), pick(l.keys.unjudged), rand.N[int64](3)
	switch rand.N(12) {
	case 0:
		d, _ := r.Take(ctx, k.rule, k.name, tokens)
		_, _ = r.Settle(ctx, d.Receipt, rand.N[int64](3))
	case 1:
		_, _ = r.TakeAll(ctx, []bucket.Charge{{Rule: k.rule, Key: k.name, Tokens: tokens}, {Rule: other.rule, Key: "other", Tokens: 1}})
	case 2:
		_, _ = r.Peek(ctx, k.rule, k.name, tokens)
	case 3:
		d, _ := r.Wait(ctx, k.rule, k.name, tokens)
		_ = r.Refund(ctx, d.Receipt)
	case 4:
		_, _ = r.Adjust(ctx, k.rule, k.name, tokens-1)
	case 5:
		_, _ = r.Usage(ctx, k.rule, k.name)
	case 6:
		if tokens == 0 {
			_ = r.Unblock(ctx, k.rule, k.name)
		} else {
			_ = r.Block(ctx, k.rule, k.name, time.Duration(tokens)*time.Millisecond)
		}
	case 7:
		_ = r.Reset(ctx, k.rule, k.name)
	case 8:
		_, _ = r.AdmitJob(ctx, k.rule, k.name, tokens)
	case 9:
		operate(ctx, r, k)
	default:
		serve(ctx, pick(r.unjudged))
	}
}

// operate makes the calls of an operator. The costly ones are rare.
func operate(ctx context.Context, r *replica, k *key) {
	switch rand.N(100) {
	case 0:
		result, _ := r.Override(ctx, cluster.Override{
			Rule: k.rule.Name(), Key: k.name, Change: pick([]string{"mode shadow", "mode off"}),
			Until: time.Now().Add(20 * time.Millisecond), By: "the test",
		})
		_, _ = r.EndOverride(ctx, result.ID, "the test")
	case 1:
		_, _, _, _ = r.Status(), r.Metrics(), r.TopKeys(), r.Overrides()
	default:
		_, _, _ = r.InForce(k.rule, k.name), r.Locate(k.rule, k.name), r.WaitReady(ctx)
	}
}
