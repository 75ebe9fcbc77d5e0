package handoff

import (
	"testing"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
)

// In these tests this replica is 2, and the other replica is 1.

func at(counter uint64, i replica.Incarnation) Version { return Version{counter, i} }

func pair() *replica.View {
	return &replica.View{Self: 2, Members: []replica.Incarnation{1, 2}, Hash: 12}
}

func leavingPair() *replica.View {
	v := pair()
	v.Leaving = true
	return v
}

// viewAfter is the view when some replicas have departed.
func viewAfter(departed ...replica.Incarnation) *replica.View {
	v := &replica.View{Self: 2, Members: []replica.Incarnation{2}, Departed: map[replica.Incarnation]bool{}}
	for _, i := range departed {
		v.Departed[i] = true
	}
	return v
}

// before returns a partition in each state: the latest version is 5.
func before(s State) Partition {
	return Partition{state: s, version: at(5, 1), fence: at(5, 1), sent: at(5, 1), receiver: 1}
}

func claiming(s State) Partition {
	p := before(s)
	p.version, p.claim = at(6, 2), &claim{version: at(6, 2), consented: []replica.Incarnation{2}}
	return p
}

func TestSteps(t *testing.T) {
	for _, c := range []struct {
		step   string
		before Partition
		do     func(*Partition)
		after  State
		claims bool
	}{
		{"release", before(Owned), func(p *Partition) { p.Release(pair(), 1) }, Sending, false},
		{"release to itself", before(Owned), func(p *Partition) { p.Release(pair(), 2) }, Owned, false},
		{"release to no replica", before(Owned), func(p *Partition) { p.Release(pair(), 0) }, Owned, false},
		{"release without ownership", before(None), func(p *Partition) { p.Release(pair(), 1) }, None, false},

		{"claim", before(None), func(p *Partition) { p.StartClaim(pair()) }, None, true},
		{"claim while uncertain", before(Uncertain), func(p *Partition) { p.StartClaim(pair()) }, Uncertain, true},
		{"claim without other members", before(None), func(p *Partition) { p.StartClaim(viewAfter(1)) }, Owned, false},
		{"claim by the owner", before(Owned), func(p *Partition) { p.StartClaim(pair()) }, Owned, false},
		{"claim by a sender", before(Sending), func(p *Partition) { p.StartClaim(pair()) }, Sending, false},
		{"claim by a leaving replica", before(None), func(p *Partition) { p.StartClaim(leavingPair()) }, None, false},
		{"forced consent", claiming(None), func(p *Partition) { p.ForceConsent(pair(), 1) }, Owned, false},
		{"forced consent of a stranger", claiming(None), func(p *Partition) { p.ForceConsent(pair(), 3) }, None, true},

		{"suspension of the owner", before(Owned), (*Partition).Suspend, Uncertain, false},
		{"suspension of a sender", before(Sending), (*Partition).Suspend, Sending, false},
		{"the receiver departs", before(Sending), func(p *Partition) { p.ViewChanged(viewAfter(1)) }, Uncertain, false},
		{"another replica departs", before(Sending), func(p *Partition) { p.ViewChanged(viewAfter(3)) }, Sending, false},
		{"the view changes during a claim", claiming(None), func(p *Partition) { p.ViewChanged(viewAfter(3)) }, None, false},
	} {
		p := c.before
		c.do(&p)
		if p.State() != c.after || p.Claiming() != c.claims {
			t.Errorf("%s: state %v, claiming %v; want %v, %v", c.step, p.State(), p.Claiming(), c.after, c.claims)
		}
	}
}

func TestReceive(t *testing.T) {
	accepted := before(None)
	accepted.accepted = []transfer{{1, at(4, 2)}}
	departed := before(None)
	departed.lastForgotten = at(4, 2)
	for _, c := range []struct {
		message string
		view    *replica.View
		before  Partition
		m       Message
		after   State
		answer  Kind
		effect  Effect
	}{
		{"transfer", pair(), before(None), Message{Kind: Transfer, Version: at(6, 2)}, Owned, Accepted, Replace},
		{"transfer to a sender", pair(), before(Sending), Message{Kind: Transfer, Version: at(6, 2)}, Owned, Accepted, Replace},
		{"transfer to an uncertain replica", pair(), before(Uncertain), Message{Kind: Transfer, Version: at(6, 2)}, Owned, Accepted, Replace},
		{"transfer older than the own claim", pair(), claiming(None), Message{Kind: Transfer, Version: at(5, 2)}, Owned, Accepted, Replace},
		{"transfer to an owner", pair(), before(Owned), Message{Kind: Transfer, Version: at(3, 2)}, Owned, Accepted, Merge},
		{"repeated transfer", pair(), accepted, Message{Kind: Transfer, Version: at(4, 2)}, None, Accepted, Nothing},
		{"old transfer", pair(), before(None), Message{Kind: Transfer, Version: at(4, 2)}, None, Rejected, Nothing},
		{"transfer to a leaving replica", leavingPair(), before(None), Message{Kind: Transfer, Version: at(6, 2)}, None, Rejected, Nothing},
		{"transfer that may have been accepted", pair(), departed, Message{Kind: Transfer, Version: at(4, 2)}, None, Forgotten, Nothing},
		{"transfer to another incarnation", pair(), before(None), Message{Kind: Transfer, To: 3, Version: at(6, 3)}, None, 0, Nothing},
		{"transfer from a departed replica", viewAfter(1), before(None), Message{Kind: Transfer, Version: at(6, 2)}, None, 0, Nothing},

		{"claim", pair(), before(None), Message{Kind: Claim, Version: at(6, 1), View: 12}, None, Consent, Nothing},
		{"repeated claim", pair(), before(None), Message{Kind: Claim, Version: at(5, 1), View: 12}, None, Consent, Nothing},
		{"claim to the owner", pair(), before(Owned), Message{Kind: Claim, Version: at(6, 1), View: 12}, Owned, OwnedHere, Nothing},
		{"claim to a sender", pair(), before(Sending), Message{Kind: Claim, Version: at(6, 1), View: 12}, Sending, SendingHere, Nothing},
		{"old claim", pair(), before(None), Message{Kind: Claim, Version: at(4, 1), View: 12}, None, Outbid, Nothing},
		{"claim in another view", pair(), before(None), Message{Kind: Claim, Version: at(6, 1), View: 13}, None, OtherView, Nothing},

		{"query to the owner", pair(), before(Owned), Message{Kind: Query, Version: at(4, 1)}, Owned, OwnedHere, Nothing},
		{"query to another replica", pair(), before(None), Message{Kind: Query, Version: at(4, 1)}, None, 0, Nothing},

		{"accepted", pair(), before(Sending), Message{Kind: Accepted, Version: at(5, 1)}, None, 0, Nothing},
		{"rejected", pair(), before(Sending), Message{Kind: Rejected, Version: at(5, 1)}, Owned, 0, Nothing},
		{"forgotten", pair(), before(Sending), Message{Kind: Forgotten, Version: at(5, 1)}, Uncertain, 0, Nothing},
		{"answer to an older transfer", pair(), before(Sending), Message{Kind: Rejected, Version: at(4, 1)}, Sending, 0, Nothing},
		{"last consent", pair(), claiming(Uncertain), Message{Kind: Consent, Version: at(6, 2)}, Owned, 0, Nothing},
		{"consent to an older claim", pair(), claiming(None), Message{Kind: Consent, Version: at(4, 2)}, None, 0, Nothing},
		{"another owner", pair(), before(Uncertain), Message{Kind: OwnedHere, Version: at(5, 1)}, None, 0, Nothing},
		{"claim that finds the owner", pair(), claiming(Uncertain), Message{Kind: OwnedHere, Version: at(6, 2)}, None, 0, Nothing},
		{"unknown kind", pair(), before(Owned), Message{Kind: 99, Version: at(5, 1)}, Owned, 0, Nothing},
	} {
		c.m.From = 1
		if c.m.To == 0 {
			c.m.To = 2
		}
		answer, effect := c.before.Receive(c.view, c.m)
		if c.before.State() != c.after || answer.Kind != c.answer || effect != c.effect {
			t.Errorf("%s: state %v, answer %d, effect %d; want %v, %d, %d", c.message, c.before.State(), answer.Kind, effect, c.after, c.answer, c.effect)
		}
		if answer.Kind != 0 && (answer.From != 2 || answer.To != 1 || answer.Version != c.m.Version) {
			t.Errorf("%s: Receive() = %+v, want an answer from 2 to 1 with version %v", c.message, answer, c.m.Version)
		}
	}
}

func TestPending(t *testing.T) {
	consented := claiming(None)
	consented.claim.consented = []replica.Incarnation{1}
	for _, c := range []struct {
		name         string
		p            Partition
		to, assigned replica.Incarnation
		want         Kind // 0 is none
	}{
		{"transfer", before(Sending), 1, 1, Transfer},
		{"transfer, while the ring names a third replica", before(Sending), 1, 3, Transfer},
		{"transfer to the third replica", before(Sending), 3, 3, 0},
		{"claim", claiming(None), 1, 2, Claim},
		{"claim after the consent", consented, 1, 2, 0},
		{"claim to a stranger", claiming(None), 4, 2, 0},
		{"claim to itself", claiming(None), 2, 2, 0},
		{"query", before(Uncertain), 1, 1, Query},
		{"query to another replica", before(Uncertain), 1, 3, 0},
		{"nothing from the owner", before(Owned), 1, 1, 0},
	} {
		m, due := c.p.Pending(pair(), c.to, c.assigned)
		if due != (c.want != 0) || m.Kind != c.want {
			t.Errorf("%s: Pending() = %+v, %t; want kind %d, %t", c.name, m, due, c.want, c.want != 0)
		}
	}
}

// String returns the name of the state in lower case.
func (s State) String() string {
	return [...]string{"none", "owned", "sending", "uncertain"}[s&3]
}
