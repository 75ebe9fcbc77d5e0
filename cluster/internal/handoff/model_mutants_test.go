//go:build !race

package handoff

import (
	"testing"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/testutil/size"
)

// mutant is the protocol without one rule.
type mutant struct {
	rule       string // that is left out
	scenario   string // in which the search finds a fault
	assignment int    // of the scenario's assignments
	alter      func(*rules)
}

type receiver = func(*replica.View, Message) (Message, Effect)

// onReceive calls f in place of Partition.Receive.
func onReceive(f func(p *Partition, v *replica.View, msg Message, receive receiver) (Message, Effect)) func(*rules) {
	return func(r *rules) {
		r.receive = func(_ *model, p *Partition, v *replica.View, msg Message) (Message, Effect) {
			return f(p, v, msg, p.Receive)
		}
	}
}

// onDeparture changes the next state of a sender whose receiver has departed.
func onDeparture(next State) func(*rules) {
	return func(r *rules) {
		r.viewChanged = func(p *Partition, v *replica.View) {
			sending := p.state == Sending
			p.ViewChanged(v)
			if sending && p.state == Uncertain {
				p.state = next
			}
		}
	}
}

func mutants() []mutant {
	return []mutant{
		{"a repeated transfer gets the same answer", "owner of two leaves", 0,
			onReceive(func(p *Partition, v *replica.View, msg Message, receive receiver) (Message, Effect) {
				p.accepted, p.lastForgotten = nil, Version{}
				return receive(v, msg)
			})},
		{"Forgotten", "one of three suspects the owner", 12,
			onReceive(func(p *Partition, v *replica.View, msg Message, receive receiver) (Message, Effect) {
				p.lastForgotten = Version{}
				return receive(v, msg)
			})},
		{"old transfers are rejected", "join of a third", 17,
			onReceive(func(p *Partition, v *replica.View, msg Message, receive receiver) (Message, Effect) {
				if msg.Kind == Transfer {
					fence := p.fence
					p.fence = Version{}
					defer func() { p.fence = later(p.fence, fence) }()
				}
				return receive(v, msg)
			})},
		{"a consent is a promise, Outbid, OtherView", "join of a third", 17,
			onReceive(func(p *Partition, v *replica.View, msg Message, receive receiver) (Message, Effect) {
				if msg.Kind == Claim && (p.state == None || p.state == Uncertain) {
					version, fence, claim := p.version, p.fence, p.claim
					p.version, msg.View = Version{}, v.Hash
					defer func() { p.version, p.fence, p.claim = version, fence, claim }()
				}
				return receive(v, msg)
			})},
		{"a change of the view ends a claim", "two joins, owner leaves", 0, func(r *rules) {
			r.viewChanged = func(p *Partition, v *replica.View) {
				claim := p.claim
				p.ViewChanged(v)
				p.claim = claim
				if claim != nil {
					p.completeClaim(v)
				}
			}
		}},
		{"claimant and member see the same members", "one of three suspects the owner", 0,
			onReceive(func(_ *Partition, v *replica.View, msg Message, receive receiver) (Message, Effect) {
				if msg.Kind == Claim {
					msg.View = v.Hash
				}
				return receive(v, msg)
			})},
		{"messages from departed replicas are ignored", "join, owner crashes", 5, func(r *rules) {
			r.hearDeparted = true
			r.receive = func(_ *model, p *Partition, v *replica.View, msg Message) (Message, Effect) {
				all := *v
				all.Departed = nil
				return p.Receive(&all, msg)
			}
		}},
		{"all members must consent", "join of a third", 5, func(r *rules) {
			r.startClaim = func(m *model, p *Partition, v *replica.View) { // asks only the owner without the claimant
				p.StartClaim(v)
				if p.claim == nil {
					return
				}
				former := m.assignedOf(set(v.Hash) &^ only(v.Self))
				for _, i := range v.Members {
					if i != v.Self && i != former {
						p.claim.consented = append(p.claim.consented, i)
					}
				}
				p.completeClaim(v)
			}
		}},
		{"a transfer is repeated until the answer", "owner of two leaves", 0, func(r *rules) {
			r.afterSending = func(p *Partition, msg Message) {
				if msg.Kind == Transfer {
					p.state = None
				}
			}
		}},
		{"a sender without an answer is uncertain", "owner and standby leave", 0, onDeparture(None)},
		{"a sender never takes a partition back", "owner and standby leave", 0, onDeparture(Owned)},
		{"an uncertain replica asks the owner", "two suspect each other", 1, func(r *rules) {
			r.pending = func(p *Partition, v *replica.View, to, assigned replica.Incarnation) (Message, bool) {
				msg, due := p.Pending(v, to, assigned)
				return msg, due && msg.Kind != Query
			}
		}},
		{"a leaving replica waits until nothing is left", "owner of two leaves", 0, func(r *rules) {
			r.mayLeave = func(*Partition) bool { return true }
		}},
		{"a leaving replica waits until all know its members", "join, owner leaves", 4, func(r *rules) { r.leaveUnknown = true }},
		{"only the assigned owner claims", "join, owner was paused", 8, func(r *rules) {
			r.mayClaim = func(p *Partition, self, assigned replica.Incarnation) bool {
				return assigned == self || p.State() == Uncertain
			}
		}},
		{"a claimant accepts transfers older than its claim", "join", 1, func(r *rules) {
			r.startClaim = func(_ *model, p *Partition, v *replica.View) {
				p.StartClaim(v)
				p.fence = p.version
			}
		}},
	}
}

// TestMutants makes sure that the search finds a fault without any of the rules.
func TestMutants(t *testing.T) {
	size.Long(t)
	for _, m := range mutants() {
		t.Run("without "+m.rule, func(t *testing.T) {
			t.Parallel()
			var r result
			for _, s := range scenarios() {
				if s.name == m.scenario {
					r = m.search(s.bound(2, 3, 1))
				}
			}
			if r.fault == "" {
				t.Fatalf("no fault in %d states of %q", r.states, m.scenario)
			}
			t.Logf("%q under assignment %d, after %d states: %v", m.scenario, m.assignment, r.states, r)
		})
	}
}

// search returns the shortest violation, or else a state from which the cluster doesn't come
// to rest.
func (m mutant) search(s *scenario) result {
	r := allRules()
	m.alter(&r)
	model := s.model(s.assignments()[m.assignment], r)
	found := model.search(100_000, 500)
	for i, c := range found.samples {
		if found.fault != "" {
			break
		}
		found.fault, found.trace = model.settle(c, uint64(i))
	}
	return found
}
