package snapshots

import (
	"context"
	"slices"
)

// A group is saved as a whole snapshot and, later, as the buckets that have changed since that one. Each snapshot of
// changes replaces the last, so a restore needs two. When the changes have cost as many bytes as the whole snapshot,
// a new whole one is due. That never writes more than twice as much as the best choice would (the ski rental problem).

// series is the latest whole snapshot of a group, with its latest changes.
type series struct {
	whole, changes snapshotName // zero if there is none
	credit         int          // the bytes that further changes may take
}

// files returns the names of the series.
func (r series) files() (names []string) {
	for _, n := range []snapshotName{r.whole, r.changes} {
		if n != (snapshotName{}) {
			names = append(names, n.String())
		}
	}
	return names
}

// copyGroup returns the content of a group's next snapshot, and the number of the whole one if it has only changes.
func (s *Saver) copyGroup(group int) (content []byte, base int) {
	r := s.saving.present[group]
	defer func() { s.saving.present[group] = r }()
	if r.credit > 0 {
		changes, ok := s.Buckets.AppendChanges(nil, group)
		if r.credit -= len(changes); ok && r.credit > 0 {
			return changes, r.whole.number
		}
	}
	r.credit = 0 // changes count from now on, so they don't fit the last whole snapshot even if this one fails
	return s.Buckets.AppendSnapshot(nil, group), 0
}

// replace notes that a snapshot with so many bytes is saved.
func (v *saving) replace(n snapshotName, size int) {
	r := v.present[n.group]
	if n.base == 0 {
		v.forget(n.group)
		v.present[n.group] = series{whole: n, credit: size}
		return
	}
	v.replaced = append(v.replaced, series{changes: r.changes}.files()...)
	r.changes = n
	v.present[n.group] = r
}

// forget makes the snapshots of a group obsolete.
func (v *saving) forget(group int) {
	v.replaced = append(v.replaced, v.present[group].files()...)
	delete(v.present, group)
}

// endSeries makes all further snapshots whole ones, and lets them replace the changes. After the end, findMissing
// couldn't notice that changes have lost their whole snapshot.
func (s *Saver) endSeries() {
	for group, r := range s.saving.present {
		if r.changes != (snapshotName{}) {
			s.Buckets.SaveAgain(group)
		}
		r.credit = 0
		s.saving.present[group] = r
	}
}

// findMissing looks for the whole snapshots that the last changes rest on. A replica beyond a split may have taken this
// one for dead, and deleted them.
func (s *Saver) findMissing(ctx context.Context) {
	needed := s.bases.take()
	if len(needed) == 0 {
		return
	}
	all, err := call(ctx, s, &s.loads, "list", s.Storage.List)
	for _, name := range needed {
		if n, _ := parseName(name); err == nil && !slices.Contains(all, name) {
			s.missing.add(name)
			s.Buckets.SaveAgain(n.group)
			s.Wake()
			s.urgent.Send() // the changes have waited for saveInterval already
		}
	}
}

// distrustMissing makes a whole snapshot due where findMissing has found none.
func (s *Saver) distrustMissing() {
	for _, name := range s.missing.take() {
		if n, _ := parseName(name); s.saving.present[n.group].whole == n {
			s.saving.forget(n.group)
		}
	}
}
