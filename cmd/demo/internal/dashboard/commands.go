package dashboard

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/promise"
)

var errClosed = errors.New("the demo is shutting down")

// commandTarget is the body of a command for one replica or one zone.
type commandTarget struct {
	Name string `json:"name"`
}

// result is the answer to a command.
type result struct {
	Text string `json:"text"`
}

// runExclusive calls run with commandMu held, so that commands run one at a time. After Close it
// returns errClosed instead.
func (d *Dashboard) runExclusive(run func() (string, error)) (any, error) {
	d.commandMu.Lock()
	defer d.commandMu.Unlock()
	if d.closed {
		return nil, errClosed
	}
	text, err := run()
	return result{text}, err
}

// logEvent adds an event to the page's log and returns its text. Events of every kind but "effect"
// also label the chart, so keep their texts short.
func (d *Dashboard) logEvent(kind, format string, args ...any) string {
	text := fmt.Sprintf(format, args...)
	d.events.add(d.now(), kind, text)
	return text
}

// overshootBound returns the tracker of how far the current load may exceed its limit.
func (d *Dashboard) overshootBound() *overshootBound {
	return d.load.Load().tally.Load().overshootBound
}

// start starts a new replica, or restarts a stopped or killed one.
func (d *Dashboard) start(r *http.Request, body []byte) (any, error) {
	var t commandTarget
	if err := decode(body, &t); err != nil {
		return nil, err
	}
	return d.runExclusive(func() (string, error) {
		name, err := d.cluster.Start(context.WithoutCancel(r.Context()), t.Name)
		if err != nil {
			return "", err
		}
		d.overshootBound().recordMembershipChange(promise.Facts{Starts: 1, Replicas: len(d.cluster.Replicas()) - 1})
		d.effects.expect(d.now(), name+" has joined",
			func(o observation) bool { return o.hasReplica(name) && o.hasConverged() })
		return d.logEvent("start", "%s starts", name), nil
	})
}

func (d *Dashboard) stop(_ *http.Request, body []byte) (any, error) {
	var t commandTarget
	if err := decode(body, &t); err != nil {
		return nil, err
	}
	return d.runExclusive(func() (string, error) {
		if err := d.cluster.Stop(t.Name); err != nil {
			return "", err
		}
		d.overshootBound().recordMembershipChange(promise.Facts{Starts: 1, Replicas: len(d.cluster.Replicas()) - 1})
		d.effects.expect(d.now(), t.Name+" has handed its counts over and left",
			func(o observation) bool { return !o.hasReplica(t.Name) && !o.listsAsMember(t.Name) })
		return d.logEvent("stop", "%s stops", t.Name), nil
	})
}

// freezePeriod is how long a freeze lasts: longer than gossip takes to declare a crashed replica
// dead.
const freezePeriod = 8 * time.Second

func (d *Dashboard) freeze(_ *http.Request, body []byte) (any, error) {
	var t commandTarget
	if err := decode(body, &t); err != nil {
		return nil, err
	}
	return d.runExclusive(func() (string, error) {
		thaw, err := d.cluster.Freeze(t.Name)
		if err != nil {
			return "", err
		}
		d.replicas.Store(new(d.cluster.Replicas())) // stop sending load to the frozen replica
		d.running.Go(func() {
			select {
			case <-time.After(freezePeriod):
			case <-d.ctx.Done():
			}
			isStillFrozen := slices.ContainsFunc(d.cluster.Replicas(), func(r Replica) bool {
				return r.Frozen && r.Node.Status().Name == t.Name
			})
			thaw()
			if isStillFrozen { // false if the replica was killed meanwhile
				d.logEvent("thaw", "%s runs again", t.Name)
			}
		})
		return d.logEvent("freeze", "%s frozen", t.Name), nil
	})
}

func (d *Dashboard) kill(_ *http.Request, body []byte) (any, error) {
	var t commandTarget
	if err := decode(body, &t); err != nil {
		return nil, err
	}
	return d.runExclusive(func() (string, error) { return d.crash(t.Name, []string{t.Name}) })
}

// killZone kills the replicas of a zone at the same time. It skips replicas that are already
// leaving.
func (d *Dashboard) killZone(_ *http.Request, body []byte) (any, error) {
	var t commandTarget
	if err := decode(body, &t); err != nil {
		return nil, err
	}
	return d.runExclusive(func() (string, error) {
		var names []string
		for _, r := range d.cluster.Replicas() {
			if r.Zone == t.Name && !r.Leaving {
				names = append(names, r.Node.Status().Name)
			}
		}
		if len(names) == 0 {
			return "", fmt.Errorf("no replica runs in the zone %q", t.Name)
		}
		return d.crash(t.Name, names)
	})
}

// crash kills the named replicas. subject is the replica or zone name to show in the events.
func (d *Dashboard) crash(subject string, names []string) (string, error) {
	var lag time.Duration
	for _, r := range d.cluster.Replicas() {
		if slices.Contains(names, r.Node.Status().Name) {
			lag = max(lag, r.Node.Metrics().CopyLag)
		}
	}
	if err := d.cluster.Kill(names...); err != nil {
		return "", err
	}
	t := d.load.Load().tally.Load()
	t.overshootBound.recordCrash(d.now(), t.allowed.Load(), promise.CopyDelay+lag)
	t.overshootBound.recordMembershipChange(promise.Facts{Starts: len(names), Vanished: len(names), Replicas: len(d.cluster.Replicas())})
	d.effects.expect(d.now(), "the others have taken over from "+subject, func(o observation) bool {
		forgotten, restarted := !slices.ContainsFunc(names, o.listsAsMember), slices.ContainsFunc(names, o.hasReplica)
		return forgotten && (o.hasConverged() || restarted)
	})
	return d.logEvent("kill", "%s killed", subject), nil
}

func (d *Dashboard) split(*http.Request, []byte) (any, error) {
	return d.runExclusive(func() (string, error) {
		sides, err := d.cluster.Split()
		if err != nil {
			return "", err
		}
		d.overshootBound().recordSplit(d.now())
		d.effects.expect(d.now(), fmt.Sprintf("%s | %s: each side decides alone", strings.Join(sides[0], ", "), strings.Join(sides[1], ", ")),
			func(o observation) bool { return o.isSplit() && o.hasConverged() })
		return d.logEvent("split", "network split"), nil
	})
}

func (d *Dashboard) heal(*http.Request, []byte) (any, error) {
	return d.runExclusive(func() (string, error) {
		d.cluster.Heal()
		d.overshootBound().recordHeal()
		d.effects.expect(d.now(), "all replicas share the limit again", observation.isOneCluster)
		return d.logEvent("heal", "split ended"), nil
	})
}
