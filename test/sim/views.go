package sim

import (
	"slices"
	"strings"
	"time"
)

// The schedule says which replicas a fault hits. The views of the replicas say which keys those
// hold.

// pollInterval is the time between two polls of the views. A view lasts for at least 50 ms.
const pollInterval = 25 * time.Millisecond

// view says where a replica has placed the keys for some time.
type view struct {
	span
	seenBy  string
	members string      // the names of those that take partitions
	holders [][2]string // the owner and the standby of each key
}

// pollViews records the views of the replicas.
func (r *round) pollViews() {
	if r.loadBegan == 0 {
		return // there are no keys yet
	}
	living := r.living()
	// A replica that comes or goes changes the holders of about two keys in len(living), so this
	// sample shows it.
	sample := r.keys[:min(len(r.keys), 8*len(living))]
	for _, p := range living {
		last := r.lastView[p]
		if last == nil || slices.ContainsFunc(sample, func(k *key) bool { return p.locate(k) != last.holders[k.index] }) {
			members := p.takers()
			last = &view{span{r.now() - pollInterval, 0}, nameOf(p.number), members, r.placement(p, members)}
			r.lastView[p], r.views = last, append(r.views, last)
		}
		last.to = r.now() + pollInterval
	}
}

// takers returns the names of the members that take partitions in the current view of a process.
func (p *process) takers() string {
	var names []string
	for _, m := range p.Status().Members {
		if m.Partitions > 0 && !m.Leaving {
			names = append(names, m.Name)
		}
	}
	return strings.Join(names, " ")
}

// locate returns the owner and the standby of a key in the current view of a process.
func (p *process) locate(k *key) [2]string {
	l := p.Locate(k.rule, k.name)
	return [2]string{l.Assigned, l.Standby}
}

// placement returns the holders of all keys in the current view of a process.
func (r *round) placement(p *process, members string) [][2]string {
	if i := slices.IndexFunc(r.views, func(v *view) bool { return v.members == members }); i >= 0 {
		return r.views[i].holders
	}
	holders := make([][2]string, len(r.keys))
	for i, k := range r.keys {
		holders[i] = p.locate(k)
	}
	return holders
}

// holders returns the owners and standbys of a key in the views that match.
func (r *round) holders(k *key, matches func(*view) bool) (names []string) {
	for _, v := range r.views {
		if !matches(v) {
			continue
		}
		for _, name := range v.holders[k.index] {
			if name != "" && !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	return names
}
