//go:build !race

package handoff

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
)

// result is the result of a search.
type result struct {
	states   int
	complete bool
	fault    string    // the first violation, on a shortest way; "" is none
	trace    []string  // the way to the fault
	samples  []cluster // some of the states, the same in each run
}

func (r result) String() string { return r.fault + "\n" + strings.Join(r.trace, "\n") }

// search visits all clusters that can follow from the start of a scenario, breadth first, up
// to a limit.
type search struct {
	*model
	limit   int
	hashes  []uint64 // of the clusters, in the order of discovery
	parents []uint32 // indexes into hashes
	index   []uint32 // a hash table of indexes into hashes, plus 1
	level   []cluster
	next    []cluster
}

// fault returns what is wrong with c.
func (m *model) fault(c *cluster) string {
	if m.split {
		return ""
	}
	owners := 0
	for i := replica.Incarnation(1); i <= replicas; i++ {
		if r := c.at(i); r.life == alive && r.state == Owned {
			owners++
			if c.required&^r.charges != 0 {
				return fmt.Sprintf("%s owns the partition and lacks %d charges", nameOf(i), (c.required &^ r.charges).size())
			}
		}
	}
	if owners > 1 {
		return fmt.Sprintf("%d owners", owners)
	}
	return ""
}

func (m *model) search(limit, samples int) result {
	s := search{model: m, limit: limit, index: make([]uint32, 1<<10)}
	start := m.begin()
	s.add(start.hash(), 0)
	s.next = []cluster{start}
	r := result{complete: true}
	random := rand.New(rand.NewPCG(1, 1))
	for base := 0; len(s.next) > 0 && r.fault == "" && r.complete; base += len(s.level) {
		s.level, s.next = s.next, s.level[:0]
		for i := range s.level {
			c := &s.level[i]
			if at := random.IntN(base + i + 1); len(r.samples) < samples {
				r.samples = append(r.samples, *c)
			} else if at < samples {
				r.samples[at] = *c
			}
			s.expand(c, func(_ step, found *cluster) { s.find(&r, found, base+i) })
			if r.fault != "" || !r.complete {
				break
			}
		}
	}
	r.states = len(s.hashes)
	return r
}

// find records a cluster that follows from the one with number parent.
func (s *search) find(r *result, c *cluster, parent int) {
	if r.fault != "" || !r.complete || !s.add(c.hash(), uint32(parent)) {
		return
	}
	if len(s.hashes) >= s.limit {
		r.complete = false
	}
	if r.fault = s.fault(c); r.fault != "" {
		r.trace = s.trace(len(s.hashes) - 1)
		return
	}
	s.next = append(s.next, *c)
}

// add puts a hash into the table, and reports whether the hash is new.
func (s *search) add(h uint64, parent uint32) bool {
	mask := uint64(len(s.index) - 1)
	at := h & mask
	for ; s.index[at] != 0; at = (at + 1) & mask {
		if s.hashes[s.index[at]-1] == h {
			return false
		}
	}
	s.hashes, s.parents = append(s.hashes, h), append(s.parents, parent)
	s.index[at] = uint32(len(s.hashes))
	if len(s.hashes) > len(s.index)/2 {
		s.grow()
	}
	return true
}

func (s *search) grow() {
	s.index = make([]uint32, 2*len(s.index))
	mask := uint64(len(s.index) - 1)
	for i, h := range s.hashes {
		at := h & mask
		for s.index[at] != 0 {
			at = (at + 1) & mask
		}
		s.index[at] = uint32(i + 1)
	}
}

// trace repeats the way to cluster number i, and describes each step.
func (s *search) trace(i int) []string {
	var way []uint64
	for ; i != 0; i = int(s.parents[i]) {
		way = append(way, s.hashes[i])
	}
	slices.Reverse(way)
	c := s.begin()
	lines := []string{" 0. " + c.String()}
	for n, h := range way {
		var after cluster
		text := ""
		s.expand(&c, func(st step, found *cluster) {
			if text == "" && found.hash() == h {
				text, after = st.String(), *found
			}
		})
		c = after
		lines = append(lines, fmt.Sprintf("%2d. %-58s | %v", n+1, text, &c))
	}
	return lines
}

// begin returns the cluster at the start of the scenario.
func (m *model) begin() cluster {
	var c cluster
	for i := replica.Incarnation(1); i <= replicas; i++ {
		if has(m.start, i) {
			*c.at(i) = process{life: alive, members: m.start}
		}
	}
	if m.owner != 0 {
		c.at(m.owner).state = Owned
	}
	return c
}
