package rules

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/exception"
)

// watcher is the state of the goroutine that polls the file.
type watcher struct {
	file       *File
	parsedHash [sha256.Size]byte // the hash of the last parsed content
	polledHash [sha256.Size]byte // the hash of the content at the last poll
}

// run polls the file and serves Reload calls until Close.
func (f *File) run(w watcher) {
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
			// Wait until two polls find the same content, because a writer may be halfway through the file.
			found := readContent(f.path)
			if found.hash == w.polledHash {
				w.update(found)
			}
			w.polledHash = found.hash
		}
	}
}

// update parses the content if it changed, and puts its rules in force if they are valid.
func (w *watcher) update(found content) {
	if found.hash == w.parsedHash {
		return
	}
	w.parsedHash = found.hash
	f, log := w.file, w.file.options.Log.With("file", w.file.path)
	old := f.Set()
	set, err := f.parse(found)
	if err != nil {
		f.state.Store(&state{set: old, err: reloadError(err)})
		log.Error("the new rules are invalid; the previous rules stay in force", "error", err)
		return
	}
	changed := set.reuseUnchanged(old)
	f.state.Store(&state{set: set})
	log.Info("new rules are in force", "rules", len(set.names), "changed", abridge(changed), "removed", abridge(old.namesNotIn(set)))
	if f.options.OnChange != nil {
		f.options.OnChange(set)
	}
}

// maxLoggedNames is how many names of changed rules, and of removed rules, the log lists after a reload.
// Formatting all names of a large file would take more memory than loading the file.
const maxLoggedNames = 100

func abridge(names []string) []string {
	if len(names) <= maxLoggedNames {
		return names
	}
	return append(names[:maxLoggedNames:maxLoggedNames], fmt.Sprintf("and %d more", len(names)-maxLoggedNames))
}

// reuseUnchanged replaces each unchanged rule in s with its instance from old. It returns the names
// of the new and changed rules.
func (s *Set) reuseUnchanged(old *Set) (changed []string) {
	// Reuse the unchanged tables of exceptions first. All plans of a rule share one table. Without this step,
	// the unchanged plans would keep the old table and a changed plan would get an equal new one, so each
	// reload could add a copy. It also lets isSame compare tables by their pointers.
	for name, table := range s.exceptions {
		if before := old.exceptions[name]; before != nil && before.Equal(table) {
			s.exceptions[name] = before
		}
	}
	s.attachExceptions()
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
	return a.String() == b.String() && slices.Equal(exception.Tables(a), exception.Tables(b))
}

// namesNotIn returns the names of the rules that are in s but not in other.
func (s *Set) namesNotIn(other *Set) (names []string) {
	for _, name := range s.names {
		if _, ok := other.rules[name]; !ok {
			names = append(names, name)
		}
	}
	return names
}
