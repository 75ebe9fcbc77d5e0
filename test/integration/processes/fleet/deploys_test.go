//go:build nightly && linux

package fleet

import (
	"flag"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/test/processes/child"
	"github.com/shoal-dev/shoal/test/processes/earlier"
)

var askers = flag.Int("askers", 20, "the `number` of askers in TestDeploys")

// Five holders and their askers are deployed, while each asker sends a request a second. The logged
// figures are right on an idle machine.
func TestDeploys(t *testing.T) {
	f, this := &fleet{T: t, requestInterval: time.Second}, os.Args[0]
	for range 5 {
		f.addHolder(this)
	}
	const surge = 25
	for len(f.askers) < *askers {
		f.addAskers(this, min(surge, *askers-len(f.askers)))
	}
	f.settle()

	f.measure("at rest", func(func(*process)) { time.Sleep(10 * time.Second) })
	f.measure("deploy of the holders", func(leaving func(*process)) { f.deployHolders(this, leaving) })
	f.measure("deploy of the askers", func(func(*process)) { f.deployAskers(this, surge) })
	f.finish()
}

// measure logs what the holders need for a phase, which must call leaving for each that it ends.
func (f *fleet) measure(name string, phase func(leaving func(*process))) {
	usageOf := func(p *process) Usage {
		u, err := child.Call[child.None, Usage](p.Process, "Usage", child.None{})
		f.must(err)
		return u
	}
	var total Usage
	for _, p := range f.holders {
		total.CPU -= usageOf(p).CPU
	}
	add := func(p *process) {
		u := usageOf(p)
		total = Usage{total.CPU + u.CPU, max(total.MaxResident, u.MaxResident), max(total.Goroutines, u.Goroutines)}
	}
	began := time.Now()
	phase(add)
	for _, p := range f.holders {
		add(p)
	}
	f.Logf("%s, %d askers: %.1f s; all holders used %.1f s of CPU; the largest has had %d MiB resident, and has %d goroutines",
		name, len(f.askers), time.Since(began).Seconds(), total.CPU.Seconds(), total.MaxResident>>10, total.Goroutines)
}

// A fleet goes from the earlier commit to this build and back, with either kind of replica first, and
// loses a holder in each mixed state.
func TestFleetOfEarlierCommit(t *testing.T) {
	old, this := earlier.Test(t, "replica_test.go"), os.Args[0]
	for name, isHoldersFirst := range map[string]bool{"holders first": true, "askers first": false} {
		t.Run(name, func(t *testing.T) {
			f := &fleet{T: t, requestTimeout: 2 * time.Second, requestInterval: 100 * time.Millisecond}
			for range 3 {
				f.addHolder(old)
			}
			f.addAskers(old, 4)
			f.settle()
			for _, program := range []string{this, old} {
				deploys := []func(){
					func() { f.deployHolders(program, func(*process) {}) },
					func() { f.deployAskers(program, 2) },
				}
				if !isHoldersFirst {
					slices.Reverse(deploys)
				}
				deploys[0]()
				f.crashHolder()
				deploys[1]()
			}
			f.finish()
		})
	}
}

// crashHolder kills the oldest holder, and then starts another one of the same program. The requests
// pause meanwhile, because a crash loses the last charges.
func (f *fleet) crashHolder() {
	f.stopLoad(f.askers)
	crashed := f.holders[0]
	f.must(child.Do(crashed.Process, "AwaitCopies", child.None{}))
	f.holders = f.holders[1:]
	crashed.Kill()
	f.settle()
	f.addHolder(crashed.Command.Path)
	f.settle()
	f.startLoad(f.askers)
}
