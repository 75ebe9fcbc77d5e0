//go:build nightly && linux

package fleet

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/ring"
	"github.com/shoal-dev/shoal/test/processes/child"
	"github.com/shoal-dev/shoal/test/processes/replica"
)

// fleet is a cluster whose askers send requests from their start until they leave.
type fleet struct {
	*testing.T
	requestTimeout, requestInterval time.Duration

	holders, askers []*process // oldest first
	started         int
	served          Served // by the loads that have stopped
}

type process struct {
	*child.Process
	address string
}

func (f *fleet) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

// start starts n replicas of a program at once, and waits until they are ready.
func (f *fleet) start(program string, n int, askOnly bool) (started []*process) {
	f.Helper()
	c := Config{AskOnly: askOnly, RequestTimeout: f.requestTimeout}
	for _, p := range f.holders {
		c.Seeds = append(c.Seeds, p.address)
	}
	for range n {
		f.started++
		p, err := child.StartWith(f.Context(), fmt.Sprintf("replica-%04d", f.started), child.Options{Program: program, Stderr: f.Output()})
		f.must(err)
		f.Cleanup(p.Kill)
		started = append(started, &process{Process: p})
	}
	f.each(started, func(p *process) (err error) {
		c := c
		c.Name = p.Name
		p.address, err = child.Call[Config, string](p.Process, "Start", c)
		return err
	})
	return started
}

// each calls do for all processes at once.
func (f *fleet) each(processes []*process, do func(*process) error) {
	f.Helper()
	errs := make([]error, len(processes))
	var wg sync.WaitGroup
	for i, p := range processes {
		wg.Go(func() { errs[i] = do(p) })
	}
	wg.Wait()
	f.must(errors.Join(errs...))
}

func (f *fleet) addHolder(program string) {
	f.holders = append(f.holders, f.start(program, 1, false)...)
}

func (f *fleet) addAskers(program string, n int) {
	started := f.start(program, n, true)
	f.startLoad(started)
	f.askers = append(f.askers, started...)
}

func (f *fleet) startLoad(askers []*process) {
	f.each(askers, func(p *process) error { return child.Do(p.Process, "StartLoad", f.requestInterval) })
}

func (f *fleet) stopLoad(askers []*process) {
	for _, p := range askers {
		served, err := child.Call[child.None, Served](p.Process, "StopLoad", child.None{})
		f.must(err)
		f.served = Served{f.served.All + served.All, f.served.Inexact + served.Inexact}
	}
}

// removeAskers ends the n oldest askers as a deploy does.
func (f *fleet) removeAskers(n int) {
	f.stopLoad(f.askers[:n])
	f.each(f.askers[:n], func(p *process) error { return replica.Leave(p.Process) })
	f.askers = f.askers[n:]
}

// deployHolders replaces one holder after the other, and calls leaving just before each one ends.
func (f *fleet) deployHolders(program string, leaving func(*process)) {
	for range len(f.holders) {
		f.addHolder(program)
		f.settle()
		old := f.holders[0]
		f.holders = f.holders[1:]
		f.must(child.Do(old.Process, "Close", child.None{}))
		leaving(old)
		f.must(old.End())
		f.settle()
	}
}

// deployAskers replaces the askers, with at most surge more of them running.
func (f *fleet) deployAskers(program string, surge int) {
	for left := len(f.askers); left > 0; left -= surge {
		f.addAskers(program, min(surge, left))
		f.removeAskers(min(surge, left))
	}
	f.settle()
}

// settle waits until the holders know all replicas and own all partitions, the askers know the
// holders, and everybody reaches whom it knows.
func (f *fleet) settle() {
	f.Helper()
	f.await(func() error {
		var names []string
		for _, p := range f.holders {
			names = append(names, p.Name)
		}
		owned := 0
		for i, p := range slices.Concat(f.holders, f.askers) {
			v, err := child.Call[child.None, View](p.Process, "View", child.None{})
			f.must(err)
			missesReplicas := i < len(f.holders) && v.Replicas != len(f.holders)+len(f.askers)
			if missesReplicas || !slices.Equal(v.Holders, names) || v.Unreachable > 0 {
				return fmt.Errorf("%s has the view %+v, want the holders %v and %d askers", p.Name, v, names, len(f.askers))
			}
			owned += v.Owned
		}
		if owned != ring.Partitions {
			return fmt.Errorf("%d partitions are owned", owned)
		}
		return nil
	})
}

func (f *fleet) await(check func() error) {
	f.Helper()
	for began := time.Now(); ; time.Sleep(200 * time.Millisecond) {
		err := check()
		if err == nil {
			return
		}
		if time.Since(began) > replica.WaitTimeout {
			f.Fatal(err)
		}
	}
}

// finish ends all askers, and waits until each of their requests is charged. On a busy machine an
// owner is sometimes late, and such a request may be charged twice.
func (f *fleet) finish() {
	f.Helper()
	f.removeAskers(len(f.askers))
	f.await(func() error {
		charged, err := child.Call[child.None, int64](f.holders[0].Process, "Charged", child.None{})
		if err != nil || charged < f.served.All || charged > f.served.All+f.served.Inexact {
			return fmt.Errorf("%d tokens are charged for the requests %+v: %w", charged, f.served, err)
		}
		f.Logf("%d tokens are charged for %d requests, of which the owners didn't decide %d", charged, f.served.All, f.served.Inexact)
		return nil
	})
}
