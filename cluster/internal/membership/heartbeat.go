package membership

import (
	"slices"
	"time"

	"github.com/hashicorp/memberlist"
	"google.golang.org/protobuf/proto"

	"github.com/shoal-dev/shoal/cluster/internal/idle"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/pb"
)

// This file keeps askers, the replicas with AskOnly, out of gossip.
//
// In gossip everybody learns of everybody, so each of a thousand askers would list all the others
// and connect to them. And the holders would spend their probes on askers, and be slow to notice
// the crash of a holder. So only the holders gossip, and each asker sends heartbeats to them:
//
//	asker to each holder, every 2 s       "I am alive, and this is my view."
//	the holder answers                    "So am I, and this is mine." If they differ, it names all holders.
//	holder to each asker, after a change  the holders that have joined, changed or gone
//
// A holder thus knows all replicas, and an asker only the holders. Each side suspects the other after
// a silence, just as if gossip had declared it dead; see liveness.go.
//
// An asker still finds its cluster by a join; see heartbeat_join.go.

const (
	heartbeatInterval      = 2 * time.Second
	heartbeatRetryInterval = 400 * time.Millisecond // while a heartbeat is unanswered
	// tunnelDelay is the time without an answer after which heartbeats also travel over TCP. A tunnel
	// costs a connection, so the delay allows for two heartbeats to be lost by chance.
	tunnelDelay = heartbeatInterval + 2*heartbeatRetryInterval
	// contactTTL is the silence after which a contact, a replica that is known by heartbeats, is suspected.
	contactTTL = heartbeatInterval + 5*heartbeatRetryInterval
	// maxStateBytes is the room in a datagram for the states of other members.
	maxStateBytes = 1200
)

// heartbeatLoop sends an asker's heartbeats, and expires silent contacts, until Close.
//
// It measures a contact's silence by counting its own rounds, not by the clock. Otherwise a pause of this
// process would count as silence, and a holder that wakes up would suspect all askers at once.
func (m *Membership) heartbeatLoop() {
	for m.ctx.Err() == nil {
		if m.contacts.isEmpty() {
			idle.Wait(m.ctx, m.contacts.added)
		}
		m.greetNewHolders(heartbeatRetryInterval)
		m.contacts.age(heartbeatRetryInterval, m.config.Lag.StretchTimeout(contactTTL))
		for id, unanswered := range m.contacts.dueHolders() {
			if unanswered >= tunnelDelay {
				m.port.OpenTunnel(uint64(id))
			}
			m.send(id, m.heartbeat(m.Roster()))
		}
	}
}

// greetNewHolders waits for the duration d. Meanwhile it sends each new holder a heartbeat at once,
// because a holder refuses the calls of an asker that it doesn't know.
func (m *Membership) greetNewHolders(d time.Duration) {
	for end := time.Now().Add(d); m.ctx.Err() == nil && time.Now().Before(end); {
		for _, id := range m.contacts.takeNewHolders() {
			m.send(id, &pb.Heartbeat{Sender: m.ownState()}) // omit our view, which doesn't include this holder yet
		}
		idle.WaitAtMost(m.ctx, m.contacts.added, time.Until(end))
	}
}

// heartbeat returns the message in which the local replica describes itself and its view.
func (m *Membership) heartbeat(roster *Roster) *pb.Heartbeat {
	return &pb.Heartbeat{
		Sender: m.ownState(), View: roster.hashes().message(),
		Replicas: uint32(len(roster.Members)), Size: uint32(roster.Size(m.config.Now())),
	}
}

func (m *Membership) ownState() *pb.MemberState {
	return &pb.MemberState{Node: []byte(m.nodeName()), Metadata: m.known.ownMetadata().encode(), IsGone: m.port.IsClosed()}
}

// send sends a datagram. It ignores errors, because heartbeats are repeated.
func (m *Membership) send(to replica.Incarnation, h *pb.Heartbeat) {
	state := m.known.state(to)
	_ = m.gossip.SendToAddress(memberlist.Address{Addr: state.address, Name: state.nodeName}, pb.Append(nil, h))
}

// sendStates tells an asker about other members, in as few datagrams as possible.
func (m *Membership) sendStates(to replica.Incarnation, states []*pb.MemberState) {
	for len(states) > 0 {
		n := 1
		for n < len(states) && proto.Size(&pb.Heartbeat{Others: states[:n+1]}) <= maxStateBytes {
			n++
		}
		m.send(to, &pb.Heartbeat{Others: states[:n]})
		states = states[n:]
	}
}

// receiveHeartbeat handles a heartbeat of another replica. It ignores a malformed one.
func (m *Membership) receiveHeartbeat(message []byte) {
	var h pb.Heartbeat
	roster := m.Roster()
	if roster == nil || proto.Unmarshal(message, &h) != nil { // memberlist starts before the first view
		return
	}
	for _, state := range h.Others {
		m.hearOf(state)
	}
	if h.Sender == nil {
		return
	}
	sender := m.hearOf(h.Sender)
	switch {
	case sender == 0:
	case m.config.AskOnly:
		m.receiveAnswer(roster, sender, &h)
	default:
		m.answerHeartbeat(roster, sender, &h)
	}
}

// hearOf records the state of a replica, whether the replica itself or another one has sent it. It
// returns the replica's ID if that is a live contact, and otherwise 0.
func (m *Membership) hearOf(state *pb.MemberState) replica.Incarnation {
	id, s, err := parseNode(string(state.Node), state.Metadata)
	switch {
	case err != nil, id == m.Self().ID:
	case m.gossipsWith(s.metadata):
		if !state.IsGone && !m.known.isAlive(id) {
			m.followReferral(s.address)
		}
	case state.IsGone:
		if m.known.isAlive(id) {
			// Record the last state, which says whether the replica was leaving. A holder that ends without
			// that flag counts as lost, that is, as crashed or cut off.
			m.known.confirm(id, s)
		}
		// Mark the replica as ended, but keep sending it heartbeats until its contact expires. The report may
		// be wrong, because its sender may be cut off itself. The replica's next answer then revives it.
		m.known.end(id)
	case m.config.AskOnly && s.askOnly && s.name != m.Self().Name:
		// An asker ignores other askers, unless one of them has taken its name.
	default:
		m.contacts.renew(id, s)
		return id
	}
	return 0
}

// answerHeartbeat answers an asker, and tells it what it has missed.
func (m *Membership) answerHeartbeat(roster *Roster, asker replica.Incarnation, h *pb.Heartbeat) {
	m.send(asker, m.heartbeat(roster))
	var missed []*Member
	if h.View != nil && !roster.agreesWith(hashesOf(h.View)) {
		missed = slices.Clone(roster.holders)
	}
	if successor := roster.successor(m.known.state(asker).member(asker)); successor != nil {
		missed = append(missed, successor)
	}
	m.sendStates(asker, m.statesOf(missed, false))
}

// receiveAnswer handles a holder's answer to a heartbeat.
func (m *Membership) receiveAnswer(roster *Roster, holder replica.Incarnation, h *pb.Heartbeat) {
	view := hashesOf(h.View)
	isFirst := m.contacts.recordAnswer(holder, int(h.Replicas), int(h.Size))
	m.recordView(roster, holder, view)
	if isFirst && !roster.agreesWith(view) {
		// Send our view at once, so that the holder names the holders that we lack. Our seed may have been an
		// asker that knew only some of them, and our first heartbeat had no view. If we waited for the
		// next regular heartbeat, we would become ready without those holders.
		m.send(holder, m.heartbeat(roster))
	}
	if view.holders == roster.holdersHash {
		// The answering holder lists the same holders as we do, so they all count as alive. If only our link
		// to the holder C is cut, C must stay in our view, so that we ask C's standbys for C's keys.
		m.contacts.vouchFor(roster.holders)
	}
}

// tellAskers sends the askers the holders that differ between two rosters.
func (m *Membership) tellAskers(last, next *Roster) {
	if m.config.AskOnly {
		return
	}
	changed := slices.DeleteFunc(slices.Clone(next.holders), func(holder *Member) bool {
		before := last.byID[holder.ID]
		return before != nil && before.sameAs(holder)
	})
	gone := slices.DeleteFunc(slices.Clone(last.holders), func(holder *Member) bool { return next.byID[holder.ID] != nil })
	news := append(m.statesOf(changed, false), m.statesOf(gone, true)...)
	for _, asker := range m.contacts.all() {
		m.sendStates(asker, news)
	}
}

func (m *Membership) statesOf(members []*Member, areGone bool) (states []*pb.MemberState) {
	for _, member := range members {
		s := m.known.state(member.ID)
		states = append(states, &pb.MemberState{Node: []byte(s.nodeName), Metadata: []byte(s.encoded), IsGone: areGone})
	}
	return states
}

// sendLastHeartbeat tells all contacts that the local replica has closed its port.
func (m *Membership) sendLastHeartbeat() {
	for _, contact := range m.contacts.all() {
		m.send(contact, &pb.Heartbeat{Sender: m.ownState()})
	}
}

// Replicas returns the number of live replicas. At an asker it includes the other askers, which
// the roster lacks.
func (m *Membership) Replicas() int { return max(len(m.Roster().Members), m.contacts.replicas()) }

// Size returns the number of replicas by which a local share divides a limit; see [Roster.Size].
func (m *Membership) Size() int { return max(m.Roster().Size(m.config.Now()), m.contacts.size()) }
