package hosts

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"
)

// host is one host of a testbed.
type host struct {
	testbed      *testbed
	name, ns, ip string
	addressing            // of the replica
	process      *process // nil if no replica runs
}

// process is a replica that was started.
type process struct {
	name    string // of the host
	cmd     *exec.Cmd
	in      io.WriteCloser
	replies chan reply // closed with the output of the process
	journal string
	log     *os.File
	ended   int64 // the time of the end, or MaxInt64
}

// start starts a replica on the host.
func (h *host) start() {
	l := h.testbed
	l.Helper()
	p := &process{name: h.name, journal: filepath.Join(l.dir, fmt.Sprint("journal-", len(l.past))), ended: math.MaxInt64}
	o := setup{Name: h.name, Journal: p.journal, Snapshots: l.snapshots, Secret: l.secret, addressing: h.addressing}
	text, err := json.Marshal(o)
	if err != nil {
		l.Fatal(err)
	}
	program, err := os.Executable()
	if err != nil {
		l.Fatal(err)
	}
	// ip turns into the program, so the process is the replica
	p.cmd = exec.Command("ip", "netns", "exec", h.ns, program)
	p.cmd.Env = append(os.Environ(), setupVariable+"="+string(text))
	if p.log, err = os.Create(p.journal + ".log"); err != nil {
		l.Fatal(err)
	}
	p.cmd.Stderr = p.log
	if p.in, err = p.cmd.StdinPipe(); err != nil {
		l.Fatal(err)
	}
	out, err := p.cmd.StdoutPipe()
	if err != nil {
		l.Fatal(err)
	}
	if err := p.cmd.Start(); err != nil {
		l.Fatal(err)
	}
	p.replies = make(chan reply)
	go p.read(out)
	h.process = p
	l.note(fmt.Sprintf("%s starts as process %d", h.name, len(l.past)))
	l.past = append(l.past, p)
}

// read hands on the replies until the process ends.
func (p *process) read(out io.Reader) {
	defer close(p.replies)
	for lines := bufio.NewScanner(out); lines.Scan(); {
		var a reply
		if err := json.Unmarshal(lines.Bytes(), &a); err != nil {
			a.Error = fmt.Sprintf("%v: %q", err, lines.Bytes())
		}
		p.replies <- a
	}
}

// end kills the process, and waits for its end.
func (p *process) end() {
	if p.ended != math.MaxInt64 {
		return
	}
	_ = p.cmd.Process.Kill()
	for range p.replies { // until the process has ended
	}
	_ = p.in.Close()
	_ = p.cmd.Wait() // the error says that the process was killed
	_ = p.log.Close()
	p.ended = clock()
}

// answerTime is the longest time for a command.
const answerTime = 20 * time.Second

// tell sends a command.
func (h *host) tell(c command) {
	h.testbed.Helper()
	if err := json.NewEncoder(h.process.in).Encode(c); err != nil {
		h.testbed.Fatalf("%s: %v\n%s", h.name, err, h.process.lastLog())
	}
}

// hear waits for the reply to a command.
func (h *host) hear(c command) reply {
	h.testbed.Helper()
	select {
	case a, ok := <-h.process.replies:
		if !ok {
			h.testbed.Fatalf("%s has ended\n%s", h.name, h.process.lastLog())
		}
		if a.Error != "" {
			h.testbed.Errorf("%s, told to %s: %s", h.name, c.Do, a.Error)
		}
		return a
	case <-time.After(answerTime):
		h.testbed.Fatalf("%s has not obeyed for %v: %s\n%s", h.name, answerTime, c.Do, h.process.lastLog())
		return reply{}
	}
}

func (h *host) ask(c command) reply {
	h.testbed.Helper()
	h.tell(c)
	return h.hear(c)
}

// all sends a command to all running replicas at once, and waits for the replies. i is the number of
// the replica.
func (l *testbed) all(c func(i int) command) {
	l.Helper()
	for i, h := range l.hosts {
		if h.process != nil {
			h.tell(c(i))
		}
	}
	for i, h := range l.hosts {
		if h.process != nil {
			h.hear(c(i))
		}
	}
}

// lastLog returns the last lines of the process's log.
func (p *process) lastLog() []byte {
	text, _ := os.ReadFile(p.log.Name())
	lines := bytes.SplitAfter(text, []byte("\n"))
	return bytes.Join(lines[max(0, len(lines)-30):], nil)
}

// kill kills the replica with kill -9, and returns the time before.
func (h *host) kill() int64 {
	now := h.testbed.note(h.name + " is killed")
	h.process.end()
	h.process = nil
	return now
}

// close lets the replica leave, and ends the process.
func (h *host) close() {
	h.testbed.Helper()
	h.testbed.note(h.name + " closes")
	h.ask(command{Do: "close"})
	h.kill()
}

// suspend stops the process like kill -STOP, and resume continues it.
func (h *host) suspend() int64 { return h.signal(syscall.SIGSTOP) }
func (h *host) resume() int64  { return h.signal(syscall.SIGCONT) }

func (h *host) signal(s syscall.Signal) int64 {
	h.testbed.Helper()
	now := h.testbed.note(fmt.Sprintf("%s: %v", h.name, s))
	if err := h.process.cmd.Process.Signal(s); err != nil {
		h.testbed.Fatal(err)
	}
	return now
}
