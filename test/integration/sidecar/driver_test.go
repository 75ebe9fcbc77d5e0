//go:build programs

package sidecar

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// A driver is a process that calls the methods of one of the clients for a test. It reads an order on
// each line, runs all jobs at the same time, and prints an outcome on each line. The programs are in
// testdata/drivers.
type driver struct {
	*program.Process
	dir    string
	lastID atomic.Int64 // of clients and jobs
	orders *os.File     // locks itself for each write

	outcomes sync.Map // a chan outcome for the ID of each job
}

// clientKind is one of the three clients.
type clientKind struct {
	name     string
	language language
	driver   string
}

var (
	blockingPython = clientKind{"Shoal", python, "blocking.py"}
	asyncPython    = clientKind{"AsyncShoal", python, "asynchronous.py"}
	nodeClient     = clientKind{"Node.js", nodeJS, "node.mjs"}
	clientKinds    = []clientKind{blockingPython, asyncPython, nodeClient}
)

// fields is a JSON object.
type fields = map[string]any

// A driver replaces these texts among the fields by values that JSON lacks.
const (
	missing    = "<missing>" // None or undefined
	notANumber = "<NaN>"
	uuidPrefix = "<UUID>"
)

type order struct {
	Job     int64  `json:"job"`
	Client  int64  `json:"client"`  // the driver creates a client at its first order
	Options fields `json:"options"` // for the constructor
	// Op is take, wait, slot, block, quota, importQuota, call or retryAfter. Or it concerns the job Of:
	// settle its decision, end or fail the work in its slot, or cancel it.
	Op   string `json:"op"`
	Of   int64  `json:"of,omitempty"`
	Args any    `json:"args"`

	Cancellable bool   `json:"cancellable,omitempty"`
	Around      string `json:"around,omitempty"`     // Python's slot decorates a "function" or a "generator"
	StallUntil  string `json:"stallUntil,omitempty"` // first block the event loop until this file exists
}

type outcome struct {
	Job int64
	// Kind is "ok", "cancelled" or the class of an error. "holding" (a slot) and "stalled" come before
	// the end of a job.
	Kind       string
	Message    string
	Status     int
	RetryAfter *float64
	Headers    map[string]string
	Answer     fields
}

func (o outcome) header(name string) string {
	for n, value := range o.Headers {
		if strings.EqualFold(n, name) {
			return value
		}
	}
	return ""
}

// project returns a directory with the client and the drivers.
func (k clientKind) project(t *testing.T) (dir string) {
	t.Helper()
	return withDrivers(t, k.language.project(t))
}

func withDrivers(t *testing.T, dir string) string {
	t.Helper()
	setup.Must(t, os.CopyFS(dir, os.DirFS("testdata/drivers")))
	return dir
}

// start starts a driver in a project.
func (k clientKind) start(t *testing.T, dir string, env ...string) *driver {
	t.Helper()
	stdin, orders, err := os.Pipe()
	setup.Must(t, err)
	defer stdin.Close()
	outcomes, stdout := io.Pipe()
	command := exec.Command(k.language.interpreter, k.driver)
	command.Dir, command.Env, command.Stdin, command.Stdout = dir, append(os.Environ(), env...), stdin, stdout

	d := &driver{dir: dir, orders: orders}
	var reader sync.WaitGroup
	reader.Go(func() { d.dispatch(t, outcomes) })
	t.Cleanup(func() {
		orders.Close()
		stdout.Close()
		reader.Wait()
	})
	d.Process = program.Start(t, command)
	return d
}

func (d *driver) dispatch(t *testing.T, outcomes io.Reader) {
	for lines := bufio.NewScanner(outcomes); lines.Scan(); {
		var o outcome
		err := json.Unmarshal(lines.Bytes(), &o)
		if err != nil {
			o.Kind, o.Message = "a malformed outcome", lines.Text()
		}
		if job, ok := d.outcomes.Load(o.Job); ok {
			job.(chan outcome) <- o
		} else {
			t.Errorf("the driver printed %s, want the outcome of a job", lines.Bytes())
		}
	}
}

// A client is an object in a driver.
type client struct {
	t       *testing.T
	driver  *driver
	id      int64
	options fields
}

func (d *driver) newClient(t *testing.T, options fields) *client {
	return &client{t, d, d.lastID.Add(1), options}
}

// A job is one call of a client's method.
type job struct {
	client   *client
	order    order
	began    time.Time
	outcomes chan outcome
}

// start begins a job. It is safe for concurrent use.
func (c *client) start(o order) *job {
	o.Job, o.Client, o.Options = c.driver.lastID.Add(1), c.id, c.options
	j := &job{c, o, time.Now(), make(chan outcome, 3)}
	c.driver.outcomes.Store(o.Job, j.outcomes)
	if err := json.NewEncoder(c.driver.orders).Encode(o); err != nil {
		c.t.Errorf("sending an order to the driver: %v", err)
	}
	return j
}

func (c *client) take(args any) *job     { return c.start(order{Op: "take", Args: args}) }
func (c *client) wait(args fields) *job  { return c.start(order{Op: "wait", Args: args}) }
func (c *client) slot(args fields) *job  { return c.start(order{Op: "slot", Args: args}) }
func (c *client) block(args fields) *job { return c.start(order{Op: "block", Args: args}) }

func (c *client) call(path string, body fields) *job {
	return c.start(order{Op: "call", Args: fields{"path": path, "body": body}})
}

func (j *job) settle(cost any) *job {
	return j.client.start(order{Op: "settle", Of: j.order.Job, Args: fields{"cost": cost}})
}

// send sends "end", "fail" or "cancel".
func (j *job) send(op string) *job {
	j.client.start(order{Op: op, Of: j.order.Job})
	return j
}

// next returns the job's next outcome, whose kind says so if there is none for a long time. It is safe
// outside the goroutine of the test.
func (j *job) next() outcome {
	select {
	case o := <-j.outcomes:
		return o
	case <-time.After(program.WaitTimeout):
		return outcome{Kind: "no outcome after " + program.WaitTimeout.String()}
	}
}

// want ends the test unless the job's next outcome has one of these kinds.
func (j *job) want(kinds ...string) outcome {
	j.client.t.Helper()
	o := j.next()
	for _, kind := range kinds {
		if o.Kind == kind {
			return o
		}
	}
	j.client.t.Fatalf("%s(%.200s) = %s %q, want %s", j.order.Op, fmt.Sprint(j.order.Args), o.Kind, o.Message, strings.Join(kinds, " or "))
	return o
}

// ok ends the test unless the job succeeds.
func (j *job) ok() *job {
	j.client.t.Helper()
	j.want("ok")
	return j
}

// holding ends the test unless the job gets its slot.
func (j *job) holding() *job {
	j.client.t.Helper()
	j.want("holding")
	return j
}

// refused checks that a job fails with an error for a mistake, whose message has a word.
func (j *job) refused(word string) {
	j.client.t.Helper()
	if o := j.want("ShoalError", "TypeError", "ValueError", "RangeError"); !strings.Contains(o.Message, word) {
		j.client.t.Errorf("%s(%.200s) has failed with %q, want %q in the message", j.order.Op, fmt.Sprint(j.order.Args), o.Message, word)
	}
}

// tookAtLeast checks a job that has just ended.
func (j *job) tookAtLeast(want time.Duration) {
	j.client.t.Helper()
	if got := time.Since(j.began); got < want-timerTolerance {
		j.client.t.Errorf("%s(%v) took %v, want at least %v", j.order.Op, fmt.Sprint(j.order.Args), got, want)
	}
}

// timerTolerance is how early a timer of Node.js may fire: it rounds times to milliseconds.
const timerTolerance = 5 * time.Millisecond
