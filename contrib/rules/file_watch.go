package rules

import (
	"crypto/sha256"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/exception"
)

// watch is the state of the goroutine that reads the file again.
type watch struct {
	file   *File
	parsed [sha256.Size]byte // the hash of the last parsed content
	last   [sha256.Size]byte // the hash of the content at the last check
}

// run checks the file until Close.
func (f *File) run(w watch) {
	defer close(f.closed)
	var checks <-chan time.Time
	if f.options.Interval > 0 {
		ticker := time.NewTicker(f.options.Interval)
		defer ticker.Stop()
		checks = ticker.C
	}
	for {
		select {
		case <-f.closing:
			return
		case answer := <-f.reloads:
			w.update(readContent(f.path))
			answer <- f.Err()
		case <-checks:
			found := readContent(f.path)
			if found.hash == w.last {
				w.update(found)
			}
			w.last = found.hash
		}
	}
}

// update parses a new content, and puts its rules in force unless there is a mistake.
func (w *watch) update(found content) {
	if found.hash == w.parsed {
		return
	}
	w.parsed = found.hash
	f, log := w.file, w.file.options.Log.With("file", w.file.path)
	old := f.Set()
	set, err := f.parse(found)
	if err != nil {
		f.state.Store(&state{set: old, err: notInForce(err)})
		log.Error("the new rules are invalid; the previous rules stay in force", "error", err)
		return
	}
	changed := set.keep(old)
	f.state.Store(&state{set: set})
	log.Info("new rules are in force", "rules", len(set.names), "changed", changed, "removed", old.without(set))
	if f.options.OnChange != nil {
		f.options.OnChange(set)
	}
}

// keep takes the unchanged rules from an older set, and returns the names of the others.
func (s *Set) keep(old *Set) (changed []string) {
	for _, name := range s.names {
		if before := old.rules[name]; before != nil && isSame(before, s.rules[name]) {
			s.rules[name] = before
		} else {
			changed = append(changed, name)
		}
	}
	return changed
}

func isSame(a, b *bucket.Rule) bool {
	return a.String() == b.String() && slices.EqualFunc(exception.List(a), exception.List(b), func(x, y exception.Exception) bool {
		return x.Key == y.Key && x.Change.String() == y.Change.String()
	})
}

// without returns the names that are not in the other set.
func (s *Set) without(other *Set) (names []string) {
	for _, name := range s.names {
		if _, ok := other.rules[name]; !ok {
			names = append(names, name)
		}
	}
	return names
}
