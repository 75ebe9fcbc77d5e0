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

// replicas keeps the news of all replicas. memberlist calls the methods of the interfaces
// Delegate and EventDelegate under a lock of memberlist, so no method may block.
type replicas struct {
	log     *slog.Logger
	now     func() clock.Instant
	changes idle.Signal // a replica came, went or changed

	mu    sync.Mutex
	own   metadata
	byID  map[replica.Incarnation]peerNews
	added chan struct{} // closed and replaced when an incarnation is added
}

// peerNews is the latest news of an incarnation.
type peerNews struct {
	metadata
	name       string
	node       string        // the name in memberlist
	ended      clock.Instant // when gossip gave the incarnation up; 0 if the incarnation is alive
	seen       clock.Instant // when gossip first told of it
	isAbsent   bool          // it has failed the roll call, although gossip hasn't given it up
	wasRemoved bool          // from a roster, at any time
}

// member returns the incarnation as a Member without a Peer.
func (n peerNews) member(id replica.Incarnation) *Member {
	return &Member{
		Name: n.name, ID: id, Address: n.address, Leaving: n.leaving, Zone: n.zone, AskOnly: n.askOnly,
		generation: n.generation, version: n.version, seen: n.seen,
	}
}

func newReplicas(own metadata, log *slog.Logger, now func() clock.Instant) *replicas {
	return &replicas{log: log, now: now, changes: idle.NewSignal(), own: own, added: make(chan struct{}), byID: map[replica.Incarnation]peerNews{}}
}

// members returns all living incarnations with the digest key of the local replica, without a Peer.
// With another key, the same partition has other keys.
func (r *replicas) members() (members []*Member) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, known := range r.byID {
		if known.ended == 0 && !known.isAbsent && known.fingerprint == r.own.fingerprint {
			members = append(members, known.member(id))
		}
	}
	return members
}

// oldest returns the metadata of the living incarnation with the lowest generation. Incarnations
// with another digest key count too.
func (r *replicas) oldest() metadata {
	r.mu.Lock()
	defer r.mu.Unlock()
	oldest := r.own
	for _, known := range r.byID {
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
func (r *replicas) addresses() (alive, lost map[string]bool) {
	alive, lost = map[string]bool{}, map[string]bool{}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, known := range r.byID {
		if known.ended == 0 {
			alive[known.address] = true
		} else if !known.leaving && !known.askOnly && r.now().Sub(known.ended) <= formerMemberTTL {
			lost[known.address] = true
		}
	}
	maps.DeleteFunc(lost, func(address string, _ bool) bool { return alive[address] })
	return alive, lost
}

// holders returns the other incarnations that can hold buckets and that gossip takes for alive,
// also absent ones.
func (r *replicas) holders(self replica.Incarnation) map[replica.Incarnation]peerNews {
	r.mu.Lock()
	defer r.mu.Unlock()
	holders := maps.Clone(r.byID)
	maps.DeleteFunc(holders, func(id replica.Incarnation, n peerNews) bool {
		return id == self || n.ended != 0 || n.askOnly || n.fingerprint != r.own.fingerprint
	})
	return holders
}

// countSince returns the number of incarnations that gossip has taken for alive at some time since
// t, with the local one.
func (r *replicas) countSince(t clock.Instant) (n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, known := range r.byID {
		if known.ended == 0 || known.ended >= t {
			n++
		}
	}
	return n
}

// setAbsent notes the result of a roll call.
func (r *replicas) setAbsent(id replica.Incarnation, isAbsent bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if known, ok := r.byID[id]; ok && known.isAbsent != isAbsent {
		known.isAbsent = isAbsent
		r.byID[id] = known
		r.changes.Send()
	}
}

// recordRemoval notes that the next roster lacks a member.
func (r *replicas) recordRemoval(id replica.Incarnation) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if known, ok := r.byID[id]; ok {
		known.wasRemoved = true
		r.byID[id] = known
	}
}

// hasAnnounced reports whether an incarnation has said that it will leave.
func (r *replicas) hasAnnounced(id replica.Incarnation) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.byID[id].leaving
}

// member returns an incarnation without a Peer, also if gossip has given it up.
func (r *replicas) member(id replica.Incarnation) (_ *Member, isKnown bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	news, isKnown := r.byID[id]
	return news.member(id), isKnown
}

// locate returns the latest address of a node. A seed and an unknown node keep their address.
func (r *replicas) locate(node memberlist.Address) memberlist.Address {
	_, id, _ := port.ParseNodeName(node.Name)
	r.mu.Lock()
	defer r.mu.Unlock()
	node.Addr = cmp.Or(r.byID[replica.Incarnation(id)].address, node.Addr)
	return node
}

// await waits until gossip has told of an incarnation. That usually happens within 0.1 s of a new
// member's first call.
func (r *replicas) await(ctx context.Context, id replica.Incarnation) (peerNews, error) {
	for {
		r.mu.Lock()
		news, known := r.byID[id]
		added := r.added
		r.mu.Unlock()
		if known {
			return news, nil
		}
		select {
		case <-added:
		case <-ctx.Done():
			return peerNews{}, errNotMember
		}
	}
}

func (r *replicas) changeOwn(change func(*metadata)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(&r.own)
}

// ownMetadata returns the metadata of the local replica.
func (r *replicas) ownMetadata() metadata {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.own
}

// NodeMeta returns the metadata that memberlist tells of the local replica.
func (r *replicas) NodeMeta(int) []byte { return r.ownMetadata().encode() }

// NotifyJoin notes a new incarnation. No function besides NotifyJoin, NotifyUpdate and
// NotifyLeave may read a *memberlist.Node, because memberlist writes to nodes under its lock.
func (r *replicas) NotifyJoin(n *memberlist.Node) {
	name, id, nameErr := port.ParseNodeName(n.Name)
	data, dataErr := decodeMetadata(n.Meta)
	if err := errors.Join(nameErr, dataErr); err != nil {
		r.log.Warn("ignoring a gossip member with an unknown format", "member", n.Name, "address", n.Address(), "error", err)
		return
	}
	if name == unnamed {
		name = data.address
	}
	if data.fingerprint != r.ownMetadata().fingerprint {
		r.log.Error("ignoring a replica with another DigestKey; only replicas with the DigestKey of the oldest replica become ready; stop the replicas with the wrong DigestKey", "replica", name, "address", data.address)
	}
	now := r.now()
	r.mu.Lock()
	before := r.byID[replica.Incarnation(id)]
	r.byID[replica.Incarnation(id)] = peerNews{metadata: data, name: name, node: n.Name, seen: cmp.Or(before.seen, now), wasRemoved: before.wasRemoved}
	close(r.added)
	r.added = make(chan struct{})
	r.mu.Unlock()
	r.changes.Send()
}

// NotifyUpdate notes new metadata.
func (r *replicas) NotifyUpdate(n *memberlist.Node) { r.NotifyJoin(n) }

// NotifyLeave notes the end of an incarnation, and forgets incarnations that ended long ago.
func (r *replicas) NotifyLeave(n *memberlist.Node) {
	_, number, _ := port.ParseNodeName(n.Name)
	id, now := replica.Incarnation(number), r.now()
	r.mu.Lock()
	defer r.mu.Unlock()
	known, ok := r.byID[id]
	if !ok {
		return
	}
	known.ended = max(now, 1)
	r.byID[id] = known
	maps.DeleteFunc(r.byID, func(_ replica.Incarnation, known peerNews) bool {
		return known.ended != 0 && now.Sub(known.ended) > formerMemberTTL
	})
	r.changes.Send()
}

// Shoal uses no messages of its own in memberlist.

func (r *replicas) NotifyMsg([]byte)                {}
func (r *replicas) GetBroadcasts(int, int) [][]byte { return nil }
func (r *replicas) LocalState(bool) []byte          { return nil }
func (r *replicas) MergeRemoteState([]byte, bool)   {}
