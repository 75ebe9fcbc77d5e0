package membership

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/shoal-dev/shoal/cluster/internal/idle"
	"github.com/shoal-dev/shoal/cluster/internal/port"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/clock"
)

// formerMemberTTL is how long a replica is remembered after its end. Gossip may be wrong: until then
// discovery tries to join the replica again.
const formerMemberTTL = time.Hour

// memberTable keeps the news of all replicas. memberlist calls the methods of the interfaces
// Delegate and EventDelegate under a lock of memberlist, so no method may block.
type memberTable struct {
	log     *slog.Logger
	now     func() clock.Instant
	changes idle.Signal // a replica came, went or changed

	mu    sync.Mutex
	own   metadata
	byID  map[replica.Incarnation]memberState
	added chan struct{} // closed and replaced when an incarnation is added
}

// memberState is the latest news of an incarnation.
type memberState struct {
	metadata
	name       string
	node       string        // the name in memberlist
	ended      clock.Instant // when gossip gave the incarnation up; 0 if the incarnation is alive
	seen       clock.Instant // when gossip first told of it
	isAbsent   bool          // it has failed the roll call, although gossip hasn't given it up
	wasRemoved bool          // from a roster, at any time
}

// member returns the incarnation as a Member without a Peer.
func (s memberState) member(id replica.Incarnation) *Member {
	return &Member{
		Name: s.name, ID: id, Address: s.address, Leaving: s.leaving, Zone: s.zone, AskOnly: s.askOnly,
		generation: s.generation, version: s.version, seen: s.seen,
	}
}

func newMemberTable(own metadata, log *slog.Logger, now func() clock.Instant) *memberTable {
	return &memberTable{log: log, now: now, changes: idle.NewSignal(), own: own, added: make(chan struct{}), byID: map[replica.Incarnation]memberState{}}
}

// members returns all living incarnations with the digest key of the local replica, without a Peer.
// With another key, the same partition has other keys.
func (t *memberTable) members() (members []*Member) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, known := range t.byID {
		if known.ended == 0 && !known.isAbsent && known.fingerprint == t.own.fingerprint {
			members = append(members, known.member(id))
		}
	}
	return members
}

// oldest returns the metadata of the living incarnation with the lowest generation. Incarnations
// with another digest key count too.
func (t *memberTable) oldest() metadata {
	t.mu.Lock()
	defer t.mu.Unlock()
	oldest := t.own
	for _, known := range t.byID {
		isOlder := cmp.Or(cmp.Compare(known.generation, oldest.generation), cmp.Compare(known.fingerprint, oldest.fingerprint)) < 0
		if known.ended == 0 && isOlder {
			oldest = known.metadata
		}
	}
	return oldest
}

// addresses returns the addresses of all living incarnations, and the addresses that were
// lost within the last hour. The address of a replica that has left on purpose, or only asks, isn't
// lost.
func (t *memberTable) addresses() (alive, lost map[string]bool) {
	alive, lost = map[string]bool{}, map[string]bool{}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, known := range t.byID {
		if known.ended == 0 {
			alive[known.address] = true
		} else if !known.leaving && !known.askOnly && t.now().Sub(known.ended) <= formerMemberTTL {
			lost[known.address] = true
		}
	}
	maps.DeleteFunc(lost, func(address string, _ bool) bool { return alive[address] })
	return alive, lost
}

// holders returns the other incarnations that can hold buckets and that gossip takes for alive,
// also absent ones.
func (t *memberTable) holders(self replica.Incarnation) map[replica.Incarnation]memberState {
	t.mu.Lock()
	defer t.mu.Unlock()
	holders := maps.Clone(t.byID)
	maps.DeleteFunc(holders, func(id replica.Incarnation, s memberState) bool {
		return id == self || s.ended != 0 || s.askOnly || s.fingerprint != t.own.fingerprint
	})
	return holders
}

// countSince returns the number of incarnations that gossip has taken for alive at some time since
// since, with the local one.
func (t *memberTable) countSince(since clock.Instant) (n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, known := range t.byID {
		if known.ended == 0 || known.ended >= since {
			n++
		}
	}
	return n
}

// setAbsent notes the result of a roll call.
func (t *memberTable) setAbsent(id replica.Incarnation, isAbsent bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if known, ok := t.byID[id]; ok && known.isAbsent != isAbsent {
		known.isAbsent = isAbsent
		t.byID[id] = known
		t.changes.Send()
	}
}

// recordRemoval notes that the next roster lacks a member.
func (t *memberTable) recordRemoval(id replica.Incarnation) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if known, ok := t.byID[id]; ok {
		known.wasRemoved = true
		t.byID[id] = known
	}
}

// hasAnnounced reports whether an incarnation has said that it will leave.
func (t *memberTable) hasAnnounced(id replica.Incarnation) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.byID[id].leaving
}

// member returns an incarnation without a Peer, also if gossip has given it up.
func (t *memberTable) member(id replica.Incarnation) (_ *Member, isKnown bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	state, isKnown := t.byID[id]
	return state.member(id), isKnown
}

// locate returns the latest address of a node. A seed and an unknown node keep their address.
func (t *memberTable) locate(node memberlist.Address) memberlist.Address {
	_, id, _ := port.ParseNodeName(node.Name)
	t.mu.Lock()
	defer t.mu.Unlock()
	node.Addr = cmp.Or(t.byID[replica.Incarnation(id)].address, node.Addr)
	return node
}

// await waits until gossip has told of an incarnation. That usually happens within 0.1 s of a new
// member's first call.
func (t *memberTable) await(ctx context.Context, id replica.Incarnation) (memberState, error) {
	for {
		t.mu.Lock()
		state, known := t.byID[id]
		added := t.added
		t.mu.Unlock()
		if known {
			return state, nil
		}
		select {
		case <-added:
		case <-ctx.Done():
			return memberState{}, errNotMember
		}
	}
}

func (t *memberTable) changeOwn(change func(*metadata)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	change(&t.own)
}

// ownMetadata returns the metadata of the local replica.
func (t *memberTable) ownMetadata() metadata {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.own
}

// NodeMeta returns the metadata that memberlist tells of the local replica.
func (t *memberTable) NodeMeta(int) []byte { return t.ownMetadata().encode() }

// NotifyJoin notes a new incarnation. No function besides NotifyJoin, NotifyUpdate and
// NotifyLeave may read a *memberlist.Node, because memberlist writes to nodes under its lock.
func (t *memberTable) NotifyJoin(n *memberlist.Node) {
	name, id, nameErr := port.ParseNodeName(n.Name)
	data, dataErr := decodeMetadata(n.Meta)
	if err := errors.Join(nameErr, dataErr); err != nil {
		t.log.Warn("ignoring a gossip member with an unknown format", "member", n.Name, "address", n.Address(), "error", err)
		return
	}
	if name == unnamed {
		name = data.address
	}
	if data.fingerprint != t.ownMetadata().fingerprint {
		t.log.Error("ignoring a replica with another DigestKey; only replicas with the DigestKey of the oldest replica become ready; stop the replicas with the wrong DigestKey", "replica", name, "address", data.address)
	}
	now := t.now()
	t.mu.Lock()
	before := t.byID[replica.Incarnation(id)]
	t.byID[replica.Incarnation(id)] = memberState{metadata: data, name: name, node: n.Name, seen: cmp.Or(before.seen, now), wasRemoved: before.wasRemoved}
	close(t.added)
	t.added = make(chan struct{})
	t.mu.Unlock()
	t.changes.Send()
}

// NotifyUpdate notes new metadata.
func (t *memberTable) NotifyUpdate(n *memberlist.Node) { t.NotifyJoin(n) }

// NotifyLeave notes the end of an incarnation, and forgets incarnations that ended long ago.
func (t *memberTable) NotifyLeave(n *memberlist.Node) {
	_, number, _ := port.ParseNodeName(n.Name)
	id, now := replica.Incarnation(number), t.now()
	t.mu.Lock()
	defer t.mu.Unlock()
	known, ok := t.byID[id]
	if !ok {
		return
	}
	known.ended = max(now, 1)
	t.byID[id] = known
	maps.DeleteFunc(t.byID, func(_ replica.Incarnation, known memberState) bool {
		return known.ended != 0 && now.Sub(known.ended) > formerMemberTTL
	})
	t.changes.Send()
}

// Shoal uses no messages of its own in memberlist.

func (t *memberTable) NotifyMsg([]byte)                {}
func (t *memberTable) GetBroadcasts(int, int) [][]byte { return nil }
func (t *memberTable) LocalState(bool) []byte          { return nil }
func (t *memberTable) MergeRemoteState([]byte, bool)   {}
