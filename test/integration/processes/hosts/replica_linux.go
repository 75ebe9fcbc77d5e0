package hosts

import (
	"runtime"
	"time"

	"github.com/shoal-dev/shoal/test/processes/child"
	"github.com/shoal-dev/shoal/test/processes/replica"
)

// Replica has the methods that the test calls in a child process.
type Replica struct {
	replica.Server
	journal *journal
	load    *load // nil if no load runs
}

// OpenJournal creates the journal, and from then on records there when the process is paused.
func (r *Replica) OpenJournal(name string, _ *child.None) (err error) {
	r.journal, err = openJournal(name)
	if err != nil {
		return err
	}
	// With more threads, one could wait for the CPU while another runs watch and notices nothing.
	runtime.GOMAXPROCS(1)
	go watch(r.journal)
	return nil
}

// StartLoad starts the load.
func (r *Replica) StartLoad(l Loading, _ *child.None) error {
	r.load = startLoad(r.Node, r.journal, l)
	return nil
}

// StopLoad ends the load, if one runs.
func (r *Replica) StopLoad(child.None, *child.None) error {
	if r.load != nil {
		r.load.stop()
		r.load = nil
	}
	return nil
}

// Close lets the node leave while the load continues.
func (r *Replica) Close(none child.None, result *child.None) error {
	if r.load != nil {
		r.load.closing.Store(true)
	}
	defer r.StopLoad(none, result)
	return r.Server.Close(none, result)
}

// clockCheckInterval is the time between two readings of the clock.
const clockCheckInterval = 5 * time.Millisecond

// watch records in the journal when the process was paused. It runs as long as the process.
func watch(j *journal) {
	for {
		due := clock() + clockCheckInterval
		time.Sleep(clockCheckInterval)
		if clock()-due > clockCheckInterval/2 {
			j.stall(due)
		}
	}
}
