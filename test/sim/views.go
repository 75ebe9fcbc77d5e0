package sim

import (
	"slices"
	"strings"
	"time"
)

// The schedule says which replicas a fault hits. The views of the replicas say which keys those hold.

// lookInterval is the time between two looks at the views. A view lasts for at least 50 ms.
const lookInterval = 25 * time.Millisecond

// view says where a replica has placed the keys for some time.
type view struct {
	span
	seenBy  string
	members string      // the names of those that take partitions
	holders [][2]string // the owner and the standby of each key
}

// look notes the views of the replicas.
func (r *round) look() {
	if r.loadBegan == 0 {
		return // there are no keys yet
	}
	for _, p := range r.living() {
		var names []string
		for _, m := range p.Status().Members {
			if m.Partitions > 0 && !m.Leaving {
				names = append(names, m.Name)
			}
		}
		members, now := strings.Join(names, " "), r.now()
		if last := r.lastView[p]; last == nil || last.members != members {
			r.lastView[p] = &view{span{now - lookInterval, 0}, nameOf(p.number), members, r.place(p, members)}
			r.views = append(r.views, r.lastView[p])
		}
		r.lastView[p].to = now + lookInterval
	}
}

// place returns the holders of all keys in the present view of a process.
func (r *round) place(p *process, members string) [][2]string {
	if i := slices.IndexFunc(r.views, func(v *view) bool { return v.members == members }); i >= 0 {
		return r.views[i].holders
	}
	holders := make([][2]string, len(r.keys))
	for i, k := range r.keys {
		holders[i] = [2]string{p.Locate(k.rule, k.name).Assigned, p.Locate(k.rule, k.name).Standby}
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
