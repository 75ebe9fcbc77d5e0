package conformance

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/test/sim"
)

// The times in a story, from its beginning. No job begins or ends exactly when the mode changes.
const (
	actionBegins = 10*time.Second + time.Millisecond
	halfway      = 90 * time.Second
	actionEnds   = actionBegins + 3*time.Minute
	storyEnds    = actionEnds + 3*time.Second
)

// action is how an operator suspends a rule. The zero action leaves the rule enforced.
type action struct {
	name         string
	mode         bucket.Mode
	isKillSwitch bool // otherwise the mode is in the rule's text
}

var actions = []action{
	{"a shadow trial", bucket.Shadow, false},
	{"the switch shadow", bucket.Shadow, true},
	{"the switch off", bucket.Off, true},
}

// suspendedRule is a rule that allows about ten jobs a minute during the story.
type suspendedRule struct {
	name, text string
	// The tolerances are for a token bucket, whose level depends on when the last job passed: one
	// estimate, and the time to refill it.
	usageTolerance int64
	waitTolerance  time.Duration
}

var suspendedRules = []suspendedRule{
	{"a rate", "1000/minute", highEstimate, 18 * time.Second},
	{"a quota", "3050/month calendar", 0, 0},
	{"a penalty", "1000/minute; penalty 20/hour fixed", highEstimate, 18 * time.Second},
}

// client sends jobs under a key of its own.
type client struct {
	name        string
	first       time.Duration // when the first job begins
	jobs        int
	every       time.Duration // the time between two jobs
	takes       time.Duration
	isPolite    bool // skips a job that an enforced rule would deny, as if it obeyed the headers
	isOverLimit bool // an enforced rule must hold it back
}

var clients = []client{
	{name: "polite", jobs: 158, every: 1200 * time.Millisecond, isPolite: true, isOverLimit: true},
	{name: "five times the limit", jobs: 158, every: 1200 * time.Millisecond, isOverLimit: true},
	{name: "parallel", first: halfway, jobs: 40, takes: time.Second},
	{name: "across the beginning", jobs: 3, takes: halfway},
	{name: "across the end", first: halfway, jobs: 3, takes: actionEnds - halfway + time.Second},
	{name: "across both", jobs: 3, takes: actionEnds + time.Second},
}

// Whichever way a service charges, an operator can suspend a rule safely. Nobody is held back
// meanwhile, and afterwards nobody is worse off than if the rule had been enforced throughout.
func TestOperatorLeavesNothingBehind(t *testing.T) {
	sim.Long(t)
	for _, method := range chargeMethods() {
		for _, rule := range suspendedRules {
			t.Run(method.name+"/"+rule.name, func(t *testing.T) {
				sim.Run(t, func(c *sim.Cluster) {
					enforced := startStory(c, method, rule, action{})
					var suspended []*story
					for _, a := range actions {
						suspended = append(suspended, startStory(c, method, rule, a))
					}
					time.Sleep(storyEnds)
					for _, client := range clients {
						enforced.checkLimitIsReached(client)
						for _, s := range suspended {
							s.compare(client, enforced)
						}
					}
				})
			})
		}
	}
}

// story runs all clients against a standalone replica, while an operator acts.
type story struct {
	*testing.T
	method chargeMethod
	limit  suspendedRule
	action action

	node            *cluster.Node
	rule, trialRule *bucket.Rule
	began           time.Time
	heldBack        map[string]*atomic.Int64 // by client: jobs denied, delayed or cut short during the action
}

func startStory(c *sim.Cluster, method chargeMethod, limit suspendedRule, a action) *story {
	s := &story{
		T: c.T, method: method, limit: limit, action: a, node: c.StartAlone().Node, began: time.Now(),
		rule: bucket.MustRule("api", limit.text), trialRule: bucket.MustRule("api", limit.text, bucket.WithMode(a.mode)),
		heldBack: map[string]*atomic.Int64{},
	}
	var running sync.WaitGroup
	c.Cleanup(running.Wait)
	if a.isKillSwitch {
		running.Go(s.useKillSwitch)
	}
	for _, client := range clients {
		heldBack := new(atomic.Int64)
		s.heldBack[client.name] = heldBack
		for i := range time.Duration(client.jobs) {
			running.Go(func() {
				time.Sleep(client.first + i*client.every)
				isDuringAction := s.isDuringAction()
				if passed := s.send(client); isDuringAction && !passed {
					heldBack.Add(1)
				}
			})
		}
	}
	return s
}

func (s *story) useKillSwitch() {
	time.Sleep(actionBegins)
	o := cluster.Override{AllRules: true, Change: "mode " + s.action.mode.String(), Until: s.began.Add(actionEnds), By: "operator"}
	if s.method.isSpared {
		o.Rule, o.AllKeys, o.AllRules = s.rule.Name(), true, false
	}
	if _, err := s.node.Override(s.Context(), o); err != nil {
		s.Error(err)
	}
}

func (s *story) isDuringAction() bool { return isDuringAction(time.Since(s.began)) }

func isDuringAction(at time.Duration) bool { return actionBegins <= at && at < actionEnds }

// send sends one job, and reports whether it passed at once and in full.
func (s *story) send(c client) (passed bool) {
	rule := s.rule
	if s.isDuringAction() && !s.action.isKillSwitch {
		rule = s.trialRule
	}
	if c.isPolite && !s.peek(rule, c, highEstimate).Allowed {
		return false
	}
	ctx, cancel := context.WithTimeout(s.Context(), c.takes+3*time.Second)
	defer cancel()
	asked := time.Now()
	s.method.run(job{ctx, s.node, rule, c.name, func() {
		passed = time.Since(asked) == 0
		time.Sleep(c.takes)
	}})
	return passed
}

func (s *story) peek(rule *bucket.Rule, c client, tokens int64) bucket.Decision {
	d, err := s.node.Peek(s.Context(), rule, c.name, tokens)
	if err != nil {
		s.Error(err)
	}
	return d
}

func (s *story) usage(c client) bucket.Usage {
	u, err := s.node.Usage(s.Context(), s.rule, c.name)
	if err != nil {
		s.Fatal(err)
	}
	return u
}

// checkLimitIsReached makes sure that the enforced story is worth comparing with.
func (s *story) checkLimitIsReached(c client) {
	mustBeHeldBack := c.isOverLimit && !s.method.isFree
	if n := s.heldBack[c.name].Load(); mustBeHeldBack && n < int64(c.jobs/2) {
		s.Errorf("enforced, %s: %d of %d jobs are held back, want most", c.name, n, c.jobs)
	}
}

// compare checks a client's fate against the story in which the rule stayed enforced.
func (s *story) compare(c client, enforced *story) {
	name := s.action.name + ", " + c.name
	if n := s.heldBack[c.name].Load(); n > 0 {
		s.Errorf("%s: %d jobs are denied, delayed or cut short, want none", name, n)
	}
	wait, enforcedWait := s.peek(s.rule, c, highEstimate).RetryAfter, enforced.peek(s.rule, c, highEstimate).RetryAfter
	if wait > enforcedWait+s.limit.waitTolerance {
		s.Errorf("%s: denied for %v afterwards, want at most about %v", name, wait, enforcedWait)
	}
	least, most := s.expectedUsage(c, enforced)
	if used := s.usage(c).Limits[0].Used; used < least || used > most {
		s.Errorf("%s: %d tokens are used afterwards, want %d to %d", name, used, least, most)
	}
}

// expectedUsage returns the range of a client's usage after the action.
func (s *story) expectedUsage(c client, enforced *story) (least, most int64) {
	used := enforced.usage(c).Limits[0].Used
	least, most = used-s.limit.usageTolerance, used+s.limit.usageTolerance
	if c.isPolite {
		most += highEstimate // the reserve that it leaves only while the rule is enforced
	}
	if enforced.peek(s.rule, c, 0).Reason == bucket.ByPenalty {
		most = max(most, s.rule.Capacity()+jobCost) // without the penalty, the key goes on spending
	}
	if s.action.mode == bucket.Shadow {
		return least, most
	}
	switch {
	case isDuringAction(c.first):
		return 0, 0 // the switch off let all its jobs in for free
	case c.isOverLimit:
		return 0, most // only its first few jobs count
	case s.method.peeksFirst && isDuringAction(c.first+c.takes):
		return 0, 0 // without a receipt, the rule at the end of the job applies
	}
	return least, most
}

// The switch only suspends a penalty that a key has earned before, and Reset still ends it.
func TestPenaltySurvivesTheKillSwitch(t *testing.T) {
	for _, change := range []string{"mode shadow", "mode off"} {
		s := scenario{rules: "rules: {site/user: 1/minute; penalty 1/hour fixed}", run: func(w *world) {
			eve := by(user, "eve")
			w.expect(ann, "ok no:3600")
			w.expect(eve, "ok no:3600")
			w.override(cluster.Override{AllRules: true, Change: change})
			w.expectNoSign(eve, 3)
			w.must(w.node.Reset(w.Context(), w.rule(charge{by: user}), "ann"))
			time.Sleep(2 * time.Minute)
			w.expect(ann, "ok")
			w.expect(eve, "no:3480")
		}}
		t.Run(change, func(t *testing.T) { s.runAgainst(t, "httpmw") })
	}
}

// A job that passed while its key was exempt stays free, although the exemption ends before the job.
func TestExemptJobStaysFree(t *testing.T) {
	for _, method := range chargeMethods() {
		t.Run(method.name, func(t *testing.T) {
			sim.Run(t, func(c *sim.Cluster) {
				w := &world{T: c.T, node: c.StartAlone().Node}
				w.load("rules: {site/user: 1000/month calendar}")
				w.override(cluster.Override{Rule: "site/user", Key: "ann", Change: "mode off"})
				hasRun := false
				method.run(job{c.Context(), w.node, w.rule(charge{by: user}), "ann", func() {
					hasRun = true
					time.Sleep(2 * time.Minute)
				}})
				if !hasRun {
					w.Error("the job is denied, want it to run")
				}
				w.expectUsed(user, "ann", 0)
			})
		})
	}
}

// Shadow mode ignores the penalties of a rule, but none of its limits.
func TestShadowModeWithAPenaltyCountsEveryLimit(t *testing.T) {
	const rules = "rules: {site/user: 9/minute fixed; 7/hour fixed; 3/day calendar; penalty 5/hour fixed; mode shadow}"
	scenario{rules: rules, run: func(w *world) {
		w.expectNoSign(ann, 5)
		usage, err := w.node.Usage(w.Context(), w.rule(charge{by: user}), "ann")
		w.must(err)
		for _, l := range usage.Limits {
			if l.Used != 3 {
				w.Errorf("%d tokens of %v are used, want the 3 that the last limit allows", l.Used, l.Limit)
			}
		}
	}}.runAgainst(t, "httpmw")
}
