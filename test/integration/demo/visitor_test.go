package demo

import (
	"fmt"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// visitor uses a demo through the API of its dashboard, and checks all that the page is told.
type visitor struct {
	t       *testing.T
	front   string // URL of the load balancer
	story   *story
	checked int // the number of events that story has seen
}

// pageState is the part of the dashboard's state that the tests read.
type pageState struct {
	Unity    string
	Replicas []struct{ Name, State, Address string }
	Events   []logLine
	Load     struct {
		Over, Bound int64
		Reasons     []string
	}
}

func (s pageState) log() string {
	var b strings.Builder
	for _, e := range s.Events {
		fmt.Fprintf(&b, "%6d ms  %s\n", e.T, e.Text)
	}
	return b.String()
}

func newVisitor(t *testing.T) *visitor {
	demo, front := startDemo(t, program.BuildDemo(t))
	t.Cleanup(func() { interrupt(t, demo) })
	v := &visitor{t: t, front: front, story: newStory(3)}
	t.Cleanup(func() {
		if t.Failed() || testing.Verbose() {
			s := v.state()
			t.Logf("%s, %+v, %+v\n%s", s.Unity, s.Replicas, s.Load, s.log())
		}
	})
	program.AwaitTrue(t, "the cluster has settled", func() bool { return v.state().Unity == "settled" })
	return v
}

func (v *visitor) url(path string) string { return v.front + "/_shoal/api/" + path }

// state returns what the page shows. It checks the new lines of the log, and the verdict.
func (v *visitor) state() (s pageState) {
	v.t.Helper()
	get(v.url("state")).decode(v.t, &s)
	for _, line := range s.Events[v.checked:] {
		if err := v.story.read(line); err != nil {
			v.t.Errorf("the log says %q at %d ms, but %v", line.Text, line.T, err)
		}
	}
	v.checked = len(s.Events)
	if isSplit := s.Unity == "split"; isSplit != v.story.isSplit() {
		v.t.Fatalf("the page shows the cluster as %s, against its own log", s.Unity)
	}
	return s
}

// try sends a command such as "kill replica-2" or "load 10/minute", and checks that the log has it.
func (v *visitor) try(command string) response {
	v.t.Helper()
	verb, argument, _ := strings.Cut(command, " ")
	body := fmt.Sprintf(`{"name":%q}`, argument)
	if verb == "load" {
		body = fmt.Sprintf(`{"users":5,"rate":300,"limit":%q}`, argument)
	}
	a := post(v.url(verb), body, "Content-Type", "application/json")
	want := v.story.commands
	if isLogged := verb != "count" && verb != "load"; isLogged && a.status == 200 {
		want++
	}
	s := v.state()
	if v.story.commands != want {
		v.t.Errorf("%s = %d %s, and the log has %d commands; want %d", command, a.status, a.body, v.story.commands, want)
	}
	v.checkVerdict(s)
	return a
}

func (v *visitor) press(command string) {
	v.t.Helper()
	v.try(command).want(v.t, 200)
}

func (v *visitor) checkVerdict(s pageState) {
	v.t.Helper()
	if s.Load.Over > s.Load.Bound {
		v.t.Errorf("the page shows a broken guarantee after %d events: %+v", len(s.Events), s.Load)
	}
}

// await waits until done is true of what the page shows.
func (v *visitor) await(what string, done func(pageState) bool) {
	v.t.Helper()
	program.AwaitTrue(v.t, what, func() bool { return done(v.state()) })
}

func (v *visitor) awaitLine(text string) {
	v.t.Helper()
	v.await("the log says: "+text, func(s pageState) bool { return strings.Contains(s.log(), text) })
}

// finish ends a split. Then the replicas must become one cluster, and the page must say so.
func (v *visitor) finish() {
	v.t.Helper()
	if v.state().Unity == "split" {
		v.press("heal")
	}
	v.await("the page shows one cluster, and the replicas that run", func(s pageState) bool {
		for _, r := range s.Replicas {
			if isReady := r.State == "ready"; isReady != v.story.isLive[r.Name] {
				return false
			}
		}
		return s.Unity == "settled" && get(v.front+"/readyz").status == 200
	})
	v.checkOneLimit(v.state())
	v.checkVerdict(v.state())
}

// checkOneLimit asks every replica for the only token of some keys.
func (v *visitor) checkOneLimit(s pageState) {
	v.t.Helper()
	for key := range 10 {
		allowed := 0
		for _, r := range s.Replicas {
			if !v.story.isLive[r.Name] {
				continue
			}
			var decision struct{ Allowed, Degraded bool }
			answer := get(fmt.Sprintf("http://%s/try?limit=1/day&key=%d", r.Address, key))
			if answer.status != 200 && answer.status != 429 {
				v.t.Fatalf("GET /try at %s = %d %s, want a decision", r.Name, answer.status, answer.body)
			}
			answer.decode(v.t, &decision)
			if decision.Allowed && !decision.Degraded {
				allowed++
			}
		}
		if allowed > 1 {
			v.t.Errorf("%d owners allowed key %d, want one", allowed, key)
		}
	}
}
