package cluster

import (
	"github.com/shoal-dev/shoal/cluster/internal/membership"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/transport"
)

// Status describes a replica and its view of the cluster: its members, partitions and connections.
// Counts begin at Start; other values describe the current state. A Status contains no keys or
// secrets.
//
// Monitoring needs both Status and [Metrics]. For example, only Status shows lost members and
// network splits. contrib/prom and contrib/otel export metrics from both, and the alerts of
// contrib/prom use both.
type Status struct {
	// Name is the name of this replica. Without Config.Name the name is the address, and changes
	// with it.
	Name    string
	Cluster string
	// Address is the host:port for the Seeds of other replicas, or "" for a standalone node.
	Address string
	// Members lists the live replicas, sorted by name, including this one. Replicas with AskOnly
	// don't know each other, so such a replica lists only itself and those without AskOnly.
	Members []Member
	// OtherAskers is the number of live replicas that are missing from Members because both they and
	// this replica have AskOnly.
	OtherAskers int
	// LostMembers lists the addresses of the members that vanished within the last hour without
	// calling Close, and aren't back. They have crashed, or they are cut off and count separately.
	LostMembers []string
	// UnreplacedMembers lists the LostMembers that were not followed by a new member joining.
	UnreplacedMembers []string
	// MissingSeeds lists the addresses of the seeds that aren't members, and didn't accept the last
	// attempt to join them.
	MissingSeeds []string
	// MaybeCutOff lists the LostMembers and MissingSeeds that may be on the other side of a network
	// split. It omits addresses at which nothing listens, and members that have been replaced.
	MaybeCutOff []string
	// JoinProblem says why this replica has not found its cluster, such as a seed that doesn't
	// answer or has another Secret. It is "" once the replica has met another one, and if there is
	// nobody to look for.
	JoinProblem string
	// OneWay reports whether this replica reaches others, but none of them is connected to it. If
	// that lasts, its port is closed, or it advertises a wrong address.
	OneWay bool
	// TableHash is equal on two replicas if both assign every partition to the same owner. It is 0
	// for a standalone node.
	TableHash uint64
	// GossipHealth is memberlist's score of this replica, from 0 (healthy) to 7.
	GossipHealth int

	Recent    RecentStatus
	Ownership OwnershipStatus
	Traffic   TrafficStatus
	Slack     SlackStatus

	node *Node
}

// Partitions returns all 1024 partitions, in the order of their numbers. That costs more than the
// rest of a Status, so they are read only when this method is called.
func (s Status) Partitions() (partitions []Partition) {
	if s.node == nil {
		return nil
	}
	roster := s.node.members.Roster()
	for _, p := range s.node.ownership.Partitions() {
		partitions = append(partitions, Partition{memberName(roster, p.Owner), memberName(roster, p.Assigned), p.State})
	}
	return partitions
}

// Member is a replica of the cluster, as this replica sees it.
type Member struct {
	Name       string
	Address    string // for requests of other replicas, host:port; "" for a standalone node
	Partitions int    // how many of the 1024 partitions are assigned to the member
	Zone       string // see Config.Zone
	AskOnly    bool   // see Config.AskOnly
	Leaving    bool   // the member hands its partitions over
	Reachable  bool   // the member answers this replica
	Agrees     bool   // the member has the same view as this replica
	Self       bool   // the member is this replica; then the fields below are zero

	Connected  bool // the stream to the member is open
	Silent     bool // an answer of the member is overdue, so new requests to it fail at once
	Queued     int  // requests that wait to be sent
	Unanswered int  // frames (batches of requests) that await an answer
}

// Partition is the state of a partition at this replica.
type Partition struct {
	// Owner decides for the partition now. Assigned will be the owner when all transfers have
	// ended. Each is the name of a replica, or "" if no replica is known.
	Owner, Assigned string
	// State is the role of this replica: "owned", "sending" (to the next owner), "uncertain"
	// (perhaps the latest copy), "copy" (as the standby) or "none".
	State string
}

// OwnershipStatus describes this replica's part in the ownership of the partitions.
type OwnershipStatus struct {
	// Owned, Sending and Uncertain are the numbers of partitions with that State.
	Owned, Sending, Uncertain int
	// Sent and Received count finished transfers. Rejected counts transfers that the receiver
	// rejected, and Declined those for which this replica had no room.
	Sent, Received, Rejected, Declined int64
	// Forced counts partitions that were taken over although a silent member did not consent.
	// Merged counts partitions that had two owners after a network split.
	Forced, Merged int64
	// Suspensions counts how often this process was paused for more than a second.
	Suspensions             int64
	CopiedBytes, CopyErrors int64
	// Unreported counts the admitted tokens that haven't been reported to the owner yet. Reported
	// counts the tokens in received reports.
	Unreported, Reported int64
	// Owed counts the tokens that Settle or a report has charged although the bucket didn't have
	// them. Later requests are denied until such a debt is paid.
	Owed int64
}

// TrafficStatus describes the connections to other replicas.
type TrafficStatus struct {
	// Frames records the number of requests in each frame that was sent to another replica.
	Frames Histogram
	// QueueFull counts requests that found the queue to a peer full. StreamsLost counts streams
	// that broke or could not be opened. Silences counts how often a connected peer did not
	// answer in time.
	QueueFull, StreamsLost, Silences int64
	// DatagramsDropped counts gossip that did not come from a replica of this cluster, or came more
	// than 12 s late. ConnectionsRejected counts connections from programs that are not replicas of
	// this cluster.
	DatagramsDropped, ConnectionsRejected int64
}

// SlackStatus describes this replica's part in rules with slack. Metrics.Decisions counts the
// requests under bucket.PathSlack.
type SlackStatus struct {
	// Keys is the number of keys that have unconfirmed tokens here, or are near their limit or
	// blocked. Near MaxKeys, the requests of further keys wait for their owners.
	Keys, MaxKeys int
	// Unconfirmed is the number of admitted tokens that their owners haven't confirmed yet. A crash
	// of this replica loses them.
	Unconfirmed int64
	// Unanswered counts the tokens whose owner didn't answer the report. They are charged later,
	// like those of degraded decisions.
	Unanswered int64
}

// Status returns the current status. It asks no other replica. The cost is a fraction of a
// millisecond, so don't call it for each request.
func (n *Node) Status() Status {
	self, roster := n.members.Self(), n.members.Roster()
	s := Status{
		Name: self.Name, Cluster: n.config.Cluster, Address: self.Address, MaybeCutOff: n.members.MaybeCutOff(),
		LostMembers: n.members.Lost(), UnreplacedMembers: n.members.Unreplaced(), MissingSeeds: n.members.MissingSeeds(),
		OneWay: n.members.OneWay(), GossipHealth: n.members.Health(),
		Recent: n.recentStatus(), Ownership: n.ownershipStatus(), Slack: SlackStatus(n.slack.Metrics()), node: n,
	}
	for _, m := range roster.Members {
		s.Members = append(s.Members, describeMember(roster, m))
	}
	s.OtherAskers = max(0, n.members.Replicas()-len(s.Members))
	if err := n.members.JoinError(); err != nil {
		s.JoinProblem = err.Error()
	}
	if !n.config.isStandalone() { // the hashes of standalone nodes would look like a disagreement
		s.TableHash, s.Traffic = roster.Table.Hash(), n.trafficStatus()
	}
	return s
}

func describeMember(roster *membership.Roster, m *membership.Member) Member {
	member := Member{
		Name: m.Name, Address: m.Address, Zone: m.Zone, AskOnly: m.AskOnly, Partitions: roster.Partitions(m),
		Leaving: m.Leaving, Reachable: m.Reachable(), Agrees: roster.Agrees(m), Self: m.Peer == nil,
	}
	if !member.Self {
		h := m.Peer.Health()
		member.Connected, member.Queued, member.Unanswered = h.IsConnected(), h.Queued, h.Unanswered
		member.Silent = h.State == transport.Silent || h.State == transport.Unresponsive
	}
	return member
}

// memberName returns the name of a member, or "".
func memberName(roster *membership.Roster, id replica.Incarnation) string {
	if m := roster.ByID(id); m != nil {
		return m.Name
	}
	return ""
}

func (n *Node) ownershipStatus() OwnershipStatus {
	o := n.ownership.Metrics()
	return OwnershipStatus{
		Owned: o.Owned, Sending: o.Sending, Uncertain: o.Uncertain,
		Sent: o.Sent, Received: o.Received, Rejected: o.Rejected, Declined: o.Declined,
		Forced: o.Forced, Merged: o.Merged, Suspensions: o.Suspensions, CopiedBytes: o.CopiedBytes, CopyErrors: o.CopyErrors,
		Unreported: o.Unreported, Reported: o.Reported, Owed: n.store.Stats().Owed,
	}
}

func (n *Node) trafficStatus() TrafficStatus {
	port, t := n.members.PortCounts(), n.trafficMeter.Traffic()
	s := TrafficStatus{
		Frames:    Histogram{Counts: t.Frames[:], Sum: t.Requests},
		QueueFull: t.Full, StreamsLost: t.Lost, Silences: t.Silent,
		DatagramsDropped: port.Dropped, ConnectionsRejected: port.Rejected,
	}
	for i := range len(t.Frames) - 1 {
		s.Frames.Bounds = append(s.Frames.Bounds, 1<<i)
	}
	return s
}
