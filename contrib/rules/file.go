package rules

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/rulecheck"
)

// ErrClosed is returned when Reload is called after Close.
var ErrClosed = errors.New("rules: the file is closed")

const defaultInterval = 2 * time.Second

// Options configures a File. The zero value has useful defaults.
type Options struct {
	// Interval is the time between two checks of the file. A change is in force after the second
	// check that finds the change. Default: 2 s. If Interval is negative, the file is read only by
	// Reload, for example after SIGHUP.
	Interval time.Duration
	// Require lists the names of the rules that the program needs. A file without one of these
	// rules is invalid. The file may have more rules.
	Require []string
	// Log receives a message for each change of the file, and an error if the new content is
	// invalid. Default: slog.Default().
	Log *slog.Logger
	// OnChange is called with each new set when its rules are in force. The calls never overlap.
	// OnChange must not call Reload or Close, because Reload and Close wait for OnChange.
	OnChange func(*Set)

	condition
}

// condition is an extra check of each rule, which only the sidecar sets; see package rulecheck. Options
// embeds the type through this alias, so that the name of the embedded field is unexported.
type condition = rulecheck.Condition

// File holds the rules from the last valid version of a file. A File is safe for concurrent use.
type File struct {
	path    string
	options Options
	state   atomic.Pointer[state]

	reloads chan chan error // Reload sends a channel here to receive its result
	close   func()          // closes the closing channel; idempotent
	closing chan struct{}
	closed  chan struct{} // closed when run returns
}

// state holds the rules in force. It is immutable.
type state struct {
	set *Set
	err error // why the latest version of the file was rejected, or nil
}

// Open reads a file and watches it for changes until Close is called. The errors are those of Load,
// with an *Error for each missing rule of Options.Require.
func Open(path string, options Options) (*File, error) {
	options.Interval = cmp.Or(options.Interval, defaultInterval)
	options.Log = cmp.Or(options.Log, slog.Default())
	f := &File{
		path:    path,
		options: options,
		reloads: make(chan chan error),
		closing: make(chan struct{}),
		closed:  make(chan struct{}),
	}
	f.close = sync.OnceFunc(func() { close(f.closing) })
	found := readContent(path)
	set, err := f.parse(found)
	if err != nil {
		return nil, err
	}
	f.state.Store(&state{set: set})
	go f.run(watcher{file: f, parsedHash: found.hash})
	return f, nil
}

// Rule returns the current rule with the given name. Call Rule for each request, because a change
// of the file can produce a new *bucket.Rule. ok is false if the file has no such rule, which is
// impossible for the names in Options.Require. Rule costs one map lookup.
func (f *File) Rule(name string) (rule *bucket.Rule, ok bool) { return f.Set().Rule(name) }

// Set returns all current rules.
func (f *File) Set() *Set { return f.state.Load().set }

// Err returns the error in the latest version of the file, or nil if its rules are in force. Set
// cluster.Config.RulesError to this method, so that the error appears in the metrics and on the
// admin page.
func (f *File) Err() error { return f.state.Load().err }

// Reload reads the file at once. The errors are those of Err, and ErrClosed.
func (f *File) Reload() error {
	answer := make(chan error, 1)
	select {
	case f.reloads <- answer:
		return <-answer
	case <-f.closing:
		return ErrClosed
	}
}

// Close stops watching the file. The rules stay in force. Close may be called more than once, and
// always returns nil.
func (f *File) Close() error {
	f.close()
	<-f.closed
	return nil
}

// parse parses the file's content, and checks that all required rules are present.
func (f *File) parse(found content) (*Set, error) {
	if found.err != nil {
		return nil, found.err
	}
	set, err := parse(f.path, found.data, f.options.condition)
	if err != nil {
		return nil, err
	}
	var errs []error
	for _, name := range f.options.Require {
		if _, ok := set.Rule(name); !ok {
			errs = append(errs, &Error{File: f.path, Rule: name, Problem: "missing, but the program needs the rule; add the rule under rules:"})
		}
	}
	return set, errors.Join(errs...)
}

// content is the result of one read of the file.
type content struct {
	data []byte
	err  error
	hash [sha256.Size]byte // hash of data, or of err's message
}

func readContent(path string) content {
	data, err := read(path)
	if err != nil {
		return content{err: err, hash: sha256.Sum256([]byte(err.Error()))}
	}
	return content{data: data, hash: sha256.Sum256(data)}
}

// reloadError wraps err to say that the previous rules stay in force.
func reloadError(err error) error {
	return fmt.Errorf("rules: the previous rules stay in force: %w", err)
}
