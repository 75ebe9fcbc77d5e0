package dashboard

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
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

// runExclusive calls run with mu held, so that commands run one at a time, and publishes the state that
// results. The text of the line that run returns is the answer to the command. If the line has a kind,
// it also goes into the page's log. After Close, runExclusive returns errClosed without calling run.
func (d *Dashboard) runExclusive(run func() (line, error)) (any, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return nil, errClosed
	}
	done, err := run()
	if err != nil {
		return nil, err
	}
	if done.kind == "" {
		d.poll()
	} else {
		d.poll(done)
	}
	d.publish()
	return result{done.text}, nil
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
	return d.runExclusive(func() (line, error) {
		name, err := d.cluster.Start(context.WithoutCancel(r.Context()), t.Name)
		if err != nil {
			return line{}, err
		}
		d.overshootBound().recordMembershipChange(promise.Facts{Starts: 1, Replicas: len(d.cluster.Replicas()) - 1})
		return line{"start", name + " starts"}, nil
	})
}

func (d *Dashboard) stop(_ *http.Request, body []byte) (any, error) {
	var t commandTarget
	if err := decode(body, &t); err != nil {
		return nil, err
	}
	return d.runExclusive(func() (line, error) {
		if err := d.cluster.Stop(t.Name); err != nil {
			return line{}, err
		}
		d.overshootBound().recordMembershipChange(promise.Facts{Starts: 1, Replicas: len(d.cluster.Replicas()) - 1})
		return line{"stop", t.Name + " stops"}, nil
	})
}

// freezePeriod is how long a freeze lasts. It is longer than gossip takes to declare a crashed replica
// dead.
const freezePeriod = 8 * time.Second

func (d *Dashboard) freeze(_ *http.Request, body []byte) (any, error) {
	var t commandTarget
	if err := decode(body, &t); err != nil {
		return nil, err
	}
	return d.runExclusive(func() (line, error) {
		thaw, err := d.cluster.Freeze(t.Name)
		if err != nil {
			return line{}, err
		}
		d.running.Go(func() {
			select {
			case <-time.After(freezePeriod):
			case <-d.ctx.Done():
			}
			thaw()
		})
		return line{"freeze", t.Name + " frozen"}, nil
	})
}

func (d *Dashboard) kill(_ *http.Request, body []byte) (any, error) {
	var t commandTarget
	if err := decode(body, &t); err != nil {
		return nil, err
	}
	return d.runExclusive(func() (line, error) { return d.crash(t.Name, []string{t.Name}) })
}

// killZone kills the replicas of a zone at the same time. It skips replicas that are already
// leaving.
func (d *Dashboard) killZone(_ *http.Request, body []byte) (any, error) {
	var t commandTarget
	if err := decode(body, &t); err != nil {
		return nil, err
	}
	return d.runExclusive(func() (line, error) {
		var names []string
		for _, r := range d.cluster.Replicas() {
			if r.Zone == t.Name && !r.Leaving {
				names = append(names, r.Node.Status().Name)
			}
		}
		if len(names) == 0 {
			return line{}, fmt.Errorf("no replica runs in the zone %q", t.Name)
		}
		return d.crash(t.Name, names)
	})
}

// crash kills the named replicas. subject is the replica or zone name to show in the events.
func (d *Dashboard) crash(subject string, names []string) (line, error) {
	var lag time.Duration
	for _, r := range d.cluster.Replicas() {
		if slices.Contains(names, r.Node.Status().Name) {
			lag = max(lag, r.Node.Metrics().CopyLag)
		}
	}
	if err := d.cluster.Kill(names...); err != nil {
		return line{}, err
	}
	t := d.load.Load().tally.Load()
	t.overshootBound.recordCrash(d.now(), t.allowed.Load(), promise.CopyDelay+lag)
	t.overshootBound.recordMembershipChange(promise.Facts{Starts: len(names), Vanished: len(names), Replicas: len(d.cluster.Replicas())})
	return line{"kill", subject + " killed"}, nil
}

func (d *Dashboard) split(r *http.Request, _ []byte) (any, error) {
	quota := d.newSplitQuota(r.Context())
	return d.runExclusive(func() (line, error) {
		if d.observed.isSplit() {
			return line{}, errors.New("the network is split already")
		}
		if err := d.cluster.Split(); err != nil {
			return line{}, err
		}
		d.endSplitQuota() // stop following the previous split's quota, if its sum is still awaited
		d.endSplitQuota = quota.start()
		return line{"split", "network split"}, nil
	})
}

func (d *Dashboard) heal(*http.Request, []byte) (any, error) {
	return d.runExclusive(func() (line, error) {
		if !d.observed.isSplit() {
			return line{}, errors.New("the network isn't split")
		}
		d.cluster.Heal()
		return line{"heal", "split ended"}, nil
	})
}
