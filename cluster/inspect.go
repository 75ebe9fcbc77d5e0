package cluster

import (
	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster/internal/membership"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
)

// Member is a replica of the cluster.
type Member struct {
	Name       string
	Address    string // for requests of other replicas, host:port; "" for a standalone node
	Partitions int    // how many of the 1024 partitions are assigned to the member
	Zone       string // see Config.Zone
	AskOnly    bool   // see Config.AskOnly
	Leaving    bool   // the member hands its partitions over
	Reachable  bool   // the member answers this replica
	Agrees     bool   // the member has the same view as this replica
	Self       bool   // the member is this replica
}

// Members returns the living replicas, sorted by name, with this replica.
func (n *Node) Members() []Member {
	v := n.members.Roster()
	members := make([]Member, len(v.Members))
	for i, m := range v.Members {
		members[i] = Member{
			Name: m.Name, Address: m.Address, Zone: m.Zone, AskOnly: m.AskOnly, Partitions: v.Partitions(m),
			Leaving: m.Leaving, Reachable: m.Reachable(), Agrees: v.Agrees(m), Self: m.Peer == nil,
		}
	}
	return members
}

// LostMembers returns the addresses of the members that vanished within the last hour without a call of Close,
// and aren't back. They have crashed, or they are cut off and count separately.
func (n *Node) LostMembers() []string { return n.members.Lost() }

// JoinError says why this replica has not found its cluster, such as a seed that doesn't answer or has
// another Secret. It is nil once the replica has met another one, and if there is nobody to look for.
func (n *Node) JoinError() error { return n.members.JoinError() }

// Partition is the state of a partition at this replica.
type Partition struct {
	// Owner decides for the partition now. Assigned will be the owner when all transfers have
	// ended, and Standby keeps a copy for Assigned. Each is the name of a replica, or "" if no
	// replica is known.
	Owner, Assigned, Standby string
	// State is the role of this replica: "owned", "sending" (to the next owner), "uncertain" (perhaps
	// the latest copy), "copy" (as the standby) or "none".
	State string
}

// Partitions returns the state of all 1024 partitions, in the order of their numbers.
func (n *Node) Partitions() []Partition {
	all := n.ownership.Partitions()
	result := make([]Partition, len(all))
	for i, p := range all {
		result[i] = Partition{n.memberName(p.Owner), n.memberName(p.Assigned), n.memberName(p.Standby), p.State}
	}
	return result
}

// memberName returns the name of a member, or "".
func (n *Node) memberName(id replica.Incarnation) string {
	if id == 0 {
		return ""
	}
	if m := n.member(id); m != nil {
		return m.Name
	}
	return ""
}

// Owner returns the name of the replica to which the key's partition is assigned.
func (n *Node) Owner(rule *bucket.Rule, key string) string {
	return holderName(n.members.Roster().Assigned(n.digest(rule, key).Partition()))
}

// Standby returns the name of the replica that keeps a copy of the key's buckets for [Node.Owner], or ""
// if there is no second replica.
func (n *Node) Standby(rule *bucket.Rule, key string) string {
	return holderName(n.members.Roster().Standby(n.digest(rule, key).Partition()))
}

// holderName returns the name of a member that can hold buckets, or "".
func holderName(m *membership.Member) string {
	if m == nil || m.AskOnly {
		return ""
	}
	return m.Name
}

// DeniedKey is a key that was denied often.
type DeniedKey struct {
	Rule string
	Key  string // the first 128 bytes
	// Denials is the number of denials, which is halved every minute. Up to Error of them may
	// belong to other keys that were in the list before.
	Denials, Error int64
}

// DeniedKeys returns the keys that this replica has denied most, in descending order, if
// Config.DeniedKeys is above 0. Keys may be personal data; no log and no other replica has their
// text.
func (n *Node) DeniedKeys() []DeniedKey {
	var keys []DeniedKey
	for _, key := range n.topDenied.List(n.now()) {
		keys = append(keys, DeniedKey(key))
	}
	return keys
}
