package cluster

import (
	"encoding/hex"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster/internal/membership"
)

// Location says which replicas have the buckets of a key, as far as this replica knows.
type Location struct {
	// Partition is the index of the key's partition in Status.Partitions.
	Partition int
	// Owner decides for the key now. Assigned will be the owner when all transfers have ended, and
	// Standby keeps a copy for Assigned. Each is the name of a replica, or "" if there is none.
	Owner, Assigned, Standby string
	// Digest stands for the name of the rule and the key, as in Override.
	Digest string
}

// Locate reports where the buckets of a key are, for debugging and tests. It asks no other replica.
// If rule is nil, the Location is zero.
func (n *Node) Locate(rule *bucket.Rule, key string) Location {
	if isNilOrZero(rule) {
		return Location{}
	}
	digest := n.digest(rule, key)
	p, roster := digest.Partition(), n.members.Roster()
	return Location{
		Partition: p, Owner: memberName(roster, n.ownership.Owner(p)),
		Assigned: holderName(roster.Assigned(p)), Standby: holderName(roster.Standby(p)), Digest: hex.EncodeToString(encodeDigest(digest)),
	}
}

// holderName returns the name of a member that can hold buckets, or "".
func holderName(m *membership.Member) string {
	if m == nil || m.AskOnly {
		return ""
	}
	return m.Name
}
