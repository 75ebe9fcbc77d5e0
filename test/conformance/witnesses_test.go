package conformance

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel/sdk/trace"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/test/sim"
)

var storyCount = flag.Int("stories", 60, "the number of seeds for each frontend in TestWitnessesAgree")

// The status, the headers, the body, FromContext, the span, the log and the metrics all describe what
// the node has answered, whatever options meet.
func TestWitnessesAgree(t *testing.T) {
	for frontend, send := range map[string]func(*trial, context.Context) testimony{
		"httpmw": (*trial).sendHTTP, "grpcmw": (*trial).sendGRPC, "JSON": (*trial).sendJSON, "Envoy": (*trial).sendEnvoy,
	} {
		for seed := range uint64(*storyCount) {
			t.Run(fmt.Sprint(frontend, "/", seed), func(t *testing.T) {
				sim.Run(t, func(c *sim.Cluster) {
					s := &trial{world: world{T: c.T, cluster: c}, random: rand.New(rand.NewPCG(seed, 0)), frontend: frontend, send: send}
					s.drawRoute()
					s.hasSilentOwner = seed%20 == 10 && s.isMiddleware()
					s.run()
				})
			})
		}
	}
}

// trial is one route, and a dozen requests of one customer.
type trial struct {
	world
	random         *rand.Rand
	frontend       string
	send           func(*trial, context.Context) testimony
	limits         []routeLimit
	hasSilentOwner bool
	penalty        string // the text of a shared penalty, or empty
	spy            spy
	log            strings.Builder
}

type routeLimit struct {
	rule     *bucket.Rule
	cost     int64
	charging int // 0 for no option, 1 for Cost, 2 with CostByHandler, 3 with PeekFirst too
	isInner  bool
}

func (s *trial) isMiddleware() bool { return strings.HasSuffix(s.frontend, "mw") }

func (s *trial) limit(name string) routeLimit {
	if i := slices.IndexFunc(s.limits, func(l routeLimit) bool { return l.rule.Name() == name }); i >= 0 {
		return s.limits[i]
	}
	return routeLimit{}
}

func draw[T any](s *trial, choices ...T) T { return choices[s.random.IntN(len(choices))] }

func (s *trial) drawRoute() {
	texts := []string{
		"2/hour", "3/minute", "3/hour; policy deny", "2/hour; penalty 2/day", "4/hour sliding", "5/minute; 8/hour", "10/hour fixed",
		"quota = 2/day", "quota = 1000/day", "quota = 1/hour", "quota = 1/minute", "quota = 2/minute fixed",
	}
	if s.frontend != "JSON" {
		texts = append(texts, "100/hour; slack 30")
	}
	if s.isMiddleware() {
		texts = append(texts, "2 concurrent", "6/minute leaky burst 3")
		s.penalty = draw(s, "", "", "", "2/hour fixed", "1/day; mode shadow")
	}
	for i := range draw(s, 1, 2, 2, 3, 3) {
		text := draw(s, texts...) + draw(s, "", "", "", "", "", "; mode shadow", "; mode shadow", "; mode off")
		l := routeLimit{rule: bucket.MustRule(fmt.Sprint("rule", i, draw(s, "", "@gold")), text), cost: 1}
		l.isInner = s.isMiddleware() && draw(s, false, true)
		if !isSpecial(l.rule) {
			l.rule = l.rule.LowPriority(draw(s, 0, 0, 40, 75))
			if s.frontend != "Envoy" {
				l.cost = min(draw[int64](s, 1, 1, 1, 2), l.rule.Capacity())
			}
			l.charging = draw(s, 1, 1, 2, 3)
			if len(l.rule.Penalties()) > 0 { // such a rule must not refund
				l.charging = 1
			}
		}
		s.limits = append(s.limits, l)
	}
}

// isSpecial reports whether a Peek after the response can't tell what the request has left.
func isSpecial(rule *bucket.Rule) bool {
	algorithm := rule.Limits()[0].Algorithm
	return algorithm == bucket.Concurrent || algorithm == bucket.LeakyBucket || rule.Slack() > 0
}

func (s *trial) run() {
	if s.hasSilentOwner {
		s.node = s.cluster.Start(3)[0].Node
		s.cluster.Settle()
	} else {
		s.node = s.cluster.StartAlone().Node
	}
	s.spy.Limiter = s.node
	for i := 0; i < 12 && !s.Failed(); i++ {
		if s.hasSilentOwner && i == 2 {
			for _, r := range slices.Clone(s.cluster.Replicas[1:draw(s, 2, 3)]) {
				s.cluster.Crash(r)
			}
		}
		switch rule := draw(s, s.limits...).rule; s.random.IntN(20) {
		case 0:
			_, _ = s.node.Override(s.Context(), cluster.Override{Rule: rule.Name(), Key: customer, Block: true, By: "operator", Until: time.Now().Add(time.Minute)})
		case 1, 2, 3:
			time.Sleep(61 * time.Second)
		case 4, 5, 6, 7: // another request runs until the story ends
			if release, _, err := s.node.Acquire(s.Context(), rule, customer); err == nil {
				defer release()
			}
		}
		s.judgeRequest()
	}
	if s.Failed() {
		s.Logf("route: %+v, shared penalty %q", s.limits, s.penalty)
	}
}

// verdict is what all witnesses must say, as it follows from the node's answers.
type verdict struct {
	outcome string
	nearest []*nodeAnswer // any of them may stand for the request
	wait    time.Duration // of a denial; 0 if unknown
}

func (s *trial) judgeRequest() {
	s.spy.answers, s.spy.ban = map[string]*nodeAnswer{}, 0
	s.log.Reset()
	ctx, span := trace.NewTracerProvider().Tracer("test").Start(s.Context(), "request")
	began, before := time.Now(), s.decisionCounts()
	t := s.send(s, ctx)
	v := s.verdict()
	if t.isDenied != (v.outcome == "denied") {
		s.Errorf("status: denied is %t, want the outcome %s", t.isDenied, v.outcome)
	}
	s.judgeMetrics(before, v)
	s.judgeHeaders(t, v)
	if s.frontend != "JSON" {
		attributes := map[string]any{}
		for _, a := range span.(trace.ReadOnlySpan).Attributes() {
			attributes[strings.TrimPrefix(string(a.Key), "shoal.")] = a.Value.AsInterface()
		}
		s.judgeSpan(attributes, t, v, cmp.Or(t.servedAt, time.Now()).Sub(began))
	}
	if t.isDenied && s.frontend != "Envoy" {
		s.judgeRefusal(t, v)
	}
	if !t.isDenied && !s.hasSilentOwner {
		s.obey(t)
	}
	if s.Failed() {
		s.Logf("got %+v", t)
		for name, a := range s.spy.answers {
			d := a.decided
			s.Logf("%s: allowed %t, reason %v, path %v, %d left of %v, retry after %v; then %d left", name, d.Allowed, d.Reason, d.Path, d.Remaining, d.Limit, d.RetryAfter, a.latest.Remaining)
		}
	}
}

func (s *trial) verdict() (v verdict) {
	distance := func(a *nodeAnswer) []int64 {
		switch d := a.decided; {
		case !d.Allowed:
			return []int64{0, -int64(d.RetryAfter)}
		case d.WouldDeny:
			return []int64{1}
		case a.rule.Name() == penaltyName:
			return []int64{5}
		case d.Path == bucket.PathOff:
			return []int64{4}
		case d.BySlack:
			return []int64{3}
		}
		return []int64{2, a.decided.Remaining, -ceilSeconds(a.decided.ResetAfter)}
	}
	all := slices.Collect(maps.Values(s.spy.answers))
	least := distance(slices.MinFunc(all, func(a, b *nodeAnswer) int { return slices.Compare(distance(a), distance(b)) }))
	v.nearest = slices.DeleteFunc(all, func(a *nodeAnswer) bool { return !slices.Equal(distance(a), least) })
	v.outcome = outcomeOf(v.nearest[0].decided)
	if d := v.nearest[0].decided; !d.Allowed && d.RetryAfter != bucket.Never {
		v.wait = max(d.RetryAfter, s.spy.ban)
	}
	return v
}

func outcomeOf(d bucket.Decision) string {
	switch {
	case !d.Allowed:
		return "denied"
	case d.WouldDeny:
		return "would_deny"
	}
	return "allowed"
}

func (a *nodeAnswer) reason() bucket.Reason {
	if a.rule.Name() == penaltyName && a.decided.Reason == bucket.ByLimit {
		return bucket.ByPenalty
	}
	return a.decided.Reason
}

func (s *trial) judgeSpan(got map[string]any, t testimony, v verdict, waited time.Duration) {
	i := slices.IndexFunc(v.nearest, func(a *nodeAnswer) bool { return a.rule.FullName() == got["rule"] })
	a := v.nearest[max(0, i)]
	d := a.decided
	want := map[string]any{
		"rule": a.rule.FullName(), "outcome": v.outcome, "limit": d.Limit.String(), "reason": a.reason().String(),
		"path": d.Path.String(), "degraded": d.Degraded, "by_slack": d.BySlack, "wait": waited.Seconds(),
		"remaining": d.Remaining, "retry_after": max(d.RetryAfter, v.wait).Seconds(),
	}
	if d.BySlack {
		want["remaining"] = int64(-1)
	}
	if v.outcome != "allowed" && (want["retry_after"] == 0.0 || d.RetryAfter == bucket.Never) {
		want["retry_after"] = -1.0
	}
	if t.isDenied && s.hasSilentOwner { // an outer limit may wait for it afterwards
		delete(want, "wait")
	}
	for name, value := range want {
		if got[name] != value {
			s.Errorf("span: %s = %v, want %v", name, got[name], value)
		}
	}
	if s.isMiddleware() && !t.isDenied && t.fromContext != a.rule.Name() {
		s.Errorf("FromContext: rule = %s, want %s", t.fromContext, a.rule.Name())
	}
}

func (s *trial) judgeRefusal(t testimony, v verdict) {
	isInBody, isInLog := false, !s.isMiddleware()
	for _, a := range v.nearest {
		isUndecided := a.reason() == bucket.ByPolicy && a.rule.FailurePolicy() == bucket.Deny
		isInBody = isInBody || isUndecided || strings.Contains(t.body, a.decided.Limit.String())
		line := `denied" rule=` + a.rule.Name() + " limit="
		if a.reason() != bucket.ByLimit {
			line = `denied" rule=` + a.rule.Name() + " reason=" + a.reason().String()
		}
		isInLog = isInLog || strings.Contains(strings.ReplaceAll(s.log.String(), `reason="`, "reason="), line)
	}
	if !isInBody {
		s.Errorf("body: %s doesn't name the limit", t.body)
	}
	if !isInLog {
		s.Errorf("log: %s doesn't name the rule and the reason", &s.log)
	}
	want := http.StatusTooManyRequests
	if v.nearest[0].decided.RetryAfter == bucket.Never {
		want = http.StatusBadRequest
	}
	if t.status != 0 && t.status != want && !v.nearest[0].decided.Degraded {
		s.Errorf("status: got %d, want %d", t.status, want)
	}
}

func (s *trial) decisionCounts() map[[2]string]int64 {
	counts := map[[2]string]int64{}
	for _, c := range s.node.Metrics().Decisions {
		counts[[2]string{c.Rule, fmt.Sprint(c.Outcome)}] += c.Count
	}
	return counts
}

// judgeMetrics wants each denial counted once, and an admitted request once under each rule.
func (s *trial) judgeMetrics(before map[[2]string]int64, v verdict) {
	after := s.decisionCounts()
	for _, a := range s.spy.answers {
		for _, outcome := range []string{"allowed", "denied", "would_deny"} {
			labels, want := [2]string{a.rule.FullName(), outcome}, int64(0)
			if outcome == outcomeOf(a.decided) {
				want = 1
			}
			got := after[labels] - before[labels]
			if got > want || got < want && (v.outcome != "denied" || outcome == "denied") {
				s.Errorf("metrics: %v rose by %d, want %d", labels, got, want)
			}
		}
	}
}

// item is an element of RateLimit or RateLimit-Policy.
type item string

func fieldItems(h http.Header, name string) (items []item) {
	for _, line := range h.Values(name) {
		for text := range strings.SplitSeq(line, ", ") {
			items = append(items, item(text))
		}
	}
	return items
}

func (it item) name() string { return strings.Split(string(it), `"`)[1] }

// parameter returns -1 if the parameter is missing.
func (it item) parameter(name string) int64 {
	_, rest, _ := strings.Cut(string(it), ";"+name+"=")
	text, _, _ := strings.Cut(rest, ";")
	return number(text)
}

func number(text string) int64 {
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return n
	}
	return -1
}

func ceilSeconds(d time.Duration) int64 { return int64(math.Ceil(d.Seconds())) }

// shown returns the answers whose tokens the client may learn.
func (s *trial) shown() []*nodeAnswer {
	return slices.DeleteFunc(slices.Collect(maps.Values(s.spy.answers)), func(a *nodeAnswer) bool {
		return a.rule.Mode() != bucket.Enforce || a.latest.BySlack || a.rule.Name() == penaltyName && a.decided.Allowed
	})
}

func (s *trial) judgeHeaders(t testimony, v verdict) {
	if got, want := max(0, number(t.header.Get("Retry-After"))), ceilSeconds(v.wait); got != want {
		s.Errorf("Retry-After: got %d, want %d", got, want)
	}
	limits, policies, shown := fieldItems(t.header, "RateLimit"), fieldItems(t.header, "RateLimit-Policy"), s.shown()
	if (len(limits) == 0) != (len(shown) == 0) {
		s.Errorf("RateLimit: got %q for %d enforced rules", limits, len(shown))
	}
	for i, it := range limits {
		candidates := shown
		if i == 0 && t.isDenied {
			candidates = v.nearest
		}
		same := slices.DeleteFunc(slices.Clone(policies), func(p item) bool { return p.name() != it.name() })
		isDescribed := func(a *nodeAnswer) bool {
			hasQuota := a.reason() == bucket.ByPenalty || len(same) == 1 && same[0].parameter("q") == a.latest.Limit.Count
			return a.latest.Limit.String() == it.name() && hasQuota && it.parameter("r") == a.latest.Remaining
		}
		if !slices.ContainsFunc(candidates, isDescribed) {
			s.Errorf("RateLimit: %s with the policy %s describes no limit", it, same)
		}
	}
	if len(limits) == 0 {
		return
	}
	r := limits[0].parameter("r")
	if slices.ContainsFunc(shown, func(a *nodeAnswer) bool { return !t.isDenied && a.latest.Remaining < r }) {
		s.Errorf("RateLimit: %s isn't the tightest", limits[0])
	}
	if got := t.header.Values("X-RateLimit-Remaining"); s.frontend != "grpcmw" && !slices.Equal(got, []string{fmt.Sprint(r)}) {
		s.Errorf("X-RateLimit-Remaining: got %q, want %d", got, r)
	}
	if !t.isDenied && !s.hasSilentOwner {
		s.judgeTie(t, limits[0])
	}
	if isZeroed := s.frontend == "Envoy" && t.isDenied; t.remaining != nil && *t.remaining != r && !isZeroed {
		s.Errorf("remaining: got %d, want %d", *t.remaining, r)
	}
}

// judgeTie wants the headers of an admission to show, of the limits with the fewest tokens, the one that is reset last.
func (s *trial) judgeTie(t testimony, first item) {
	shown := s.shown()
	if slices.ContainsFunc(shown, func(a *nodeAnswer) bool { return isSpecial(a.rule) }) { // their times are unknown, or have aged
		return
	}
	tied := slices.DeleteFunc(shown, func(a *nodeAnswer) bool { return a.latest.Remaining != first.parameter("r") })
	var last int64
	for _, a := range tied {
		last = max(last, ceilSeconds(a.latest.ResetAfter))
	}
	got := number(t.header.Get("X-RateLimit-Reset"))
	isNextToken := first.parameter("r") == 0 && got > 0 && got < last // after a debt; obey checks that it isn't early
	if s.frontend != "grpcmw" && got != last && !isNextToken {
		s.Errorf("X-RateLimit-Reset: got %d, want %d", got, last)
	}
	isNamed := func(a *nodeAnswer) bool {
		return a.latest.Limit.String() == first.name() && ceilSeconds(a.latest.ResetAfter) == last
	}
	if first.parameter("r") > 0 && !slices.ContainsFunc(tied, isNamed) { // for r=0, see obey
		s.Errorf("RateLimit: %s comes first, but another limit has as many tokens, and is reset later", first)
	}
}

// obey checks that an admitted client can take r tokens and no more, and that waiting as told is enough.
func (s *trial) obey(t testimony) {
	limits, shown := fieldItems(t.header, "RateLimit"), s.shown()
	if len(limits) == 0 || slices.ContainsFunc(shown, func(a *nodeAnswer) bool { return isSpecial(a.rule) }) {
		return
	}
	r, isExact := limits[0].parameter("r"), false
	for _, a := range shown {
		if d, _ := s.node.Peek(s.Context(), a.rule, customer, r); r > 0 && !d.Allowed {
			s.Errorf("obeying: r=%d, but %s denies that", r, a.rule)
		}
		d, _ := s.node.Peek(s.Context(), a.rule, customer, r+1)
		isExact = isExact || !d.Allowed
		if r > 0 || d.RetryAfter == bucket.Never || len(a.rule.Penalties()) > 0 || d.Limit.Algorithm == bucket.SlidingWindow {
			continue
		}
		for name, told := range map[string]int64{"t": limits[0].parameter("t"), "X-RateLimit-Reset": number(t.header.Get("X-RateLimit-Reset"))} {
			if told >= 0 && told < ceilSeconds(d.RetryAfter) {
				s.Errorf("obeying: %s is %d, but %s denies for %v", name, told, a.rule, d.RetryAfter)
			}
		}
	}
	if !isExact {
		s.Errorf("obeying: r=%d, but all rules allow more", r)
	}
}
