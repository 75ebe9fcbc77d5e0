//go:build root

package hosts

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/shoal-dev/shoal/test/processes/child"
	"github.com/shoal-dev/shoal/test/processes/replica"
)

// host is one host of a testbed.
type host struct {
	testbed      *testbed
	name, ns, ip string
	config       replica.Config // the addresses of the replica
	program      string         // another build of the replica, or ""
	process      *process       // nil if no replica runs
}

// process is a replica that was started.
type process struct {
	*child.Process
	journal, log string
	ended        time.Duration // MaxInt64 while the process runs
}

// launch starts a process on the host, without a node.
func (h *host) launch() {
	l := h.testbed
	l.Helper()
	name := filepath.Join(l.dir, fmt.Sprint("process-", len(l.past)))
	p := &process{journal: name + ".journal", log: name + ".log", ended: math.MaxInt64}
	log, err := os.Create(p.log)
	l.check(err)
	defer log.Close()
	p.Process, err = child.StartWith(context.Background(), h.name, child.Options{Program: h.program, Prefix: []string{"ip", "netns", "exec", h.ns}, Stderr: log})
	l.check(err)
	h.process = p
	l.logEvent(fmt.Sprintf("%s starts as requester %d", h.name, len(l.past)))
	l.past = append(l.past, p)
}

// startAll starts a replica on each host, all at once.
func (l *testbed) startAll(hs []*host) {
	l.Helper()
	for _, h := range hs {
		h.launch()
		h.moveTo(l.newGroup("replicas", 0))
		l.check(child.Do(h.process.Process, "OpenJournal", h.process.journal))
	}
	l.startNodes(hs)
}

func (l *testbed) startNodes(hs []*host) {
	l.Helper()
	_, err := child.CallAll[replica.Config, string](processesOf(hs), "Start", func(i int) replica.Config {
		c := hs[i].config
		c.Name, c.Snapshots = hs[i].name, l.snapshots
		return c
	})
	l.check(err)
}

func (h *host) start() {
	h.testbed.Helper()
	h.testbed.startAll([]*host{h})
}

func processesOf(hs []*host) (ps []*child.Process) {
	for _, h := range hs {
		ps = append(ps, h.process.Process)
	}
	return ps
}

// processes returns the running replicas.
func (l *testbed) processes() []*child.Process { return processesOf(l.running()) }

// lastLog returns the last lines of the process's log.
func (p *process) lastLog() []byte {
	text, _ := os.ReadFile(p.log)
	lines := bytes.SplitAfter(text, []byte("\n"))
	return bytes.Join(lines[max(0, len(lines)-10):], nil)
}

// kill kills the replica with kill -9.
func (h *host) kill() {
	h.testbed.logEvent(h.name + " is killed")
	h.process.Kill()
	h.process.ended = clock()
	h.process = nil
}

func (l *testbed) killAll() {
	for _, h := range l.running() {
		h.kill()
	}
}

// close lets the replica leave, and ends the process.
func (h *host) close() {
	h.testbed.Helper()
	h.testbed.logEvent(h.name + " closes")
	h.testbed.check(child.Do(h.process.Process, "Close", child.None{}))
	h.kill()
}

func (h *host) signal(s syscall.Signal) {
	h.testbed.Helper()
	h.testbed.logEvent(fmt.Sprintf("%s: %v", h.name, s))
	h.testbed.check(h.process.Command.Process.Signal(s))
}
