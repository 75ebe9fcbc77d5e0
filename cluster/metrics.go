package cluster

import (
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster/internal/port"
	"github.com/shoal-dev/shoal/cluster/internal/stats"
	"github.com/shoal-dev/shoal/internal/catalog"
	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/transport"
)

// Path says who made a decision.
type Path uint8

const (
	// PathLocal: this replica, as the owner of the key.
	PathLocal Path = iota
	// PathDenied: this replica, by a denial that the owner gave recently.
	PathDenied
	// PathForwarded: the owner, asked by this replica or by the standby.
	PathForwarded
	// PathStandby: the standby by its copy, because the owner was silent.
	PathStandby
	// PathPolicy: the rule's failure policy, because neither owner nor standby answered in time.
	PathPolicy
	// PathOff: the rule is off, so every request passes.
	PathOff
	// PathSlack: this replica, by its part of the rule's slack. The owner is told afterwards.
	PathSlack
)

var pathNames = [...]string{
	PathLocal: "local", PathDenied: "denied", PathForwarded: "forwarded",
	PathStandby: "standby", PathPolicy: "policy", PathOff: "off", PathSlack: "slack",
}

// String returns the name that metrics use, such as "local".
func (p Path) String() string { return nameOf(pathNames[:], uint8(p)) }

// MarshalText returns the name.
func (p Path) MarshalText() ([]byte, error) { return []byte(p.String()), nil }

// Outcome says what a decision was.
type Outcome uint8

const (
	// Allowed: the request passed.
	Allowed Outcome = iota
	// Denied: the request did not pass.
	Denied
	// WouldDeny: the request passed only because the rule is in the mode Shadow.
	WouldDeny
)

var outcomeNames = [...]string{Allowed: "allowed", Denied: "denied", WouldDeny: "would_deny"}

// String returns the name that metrics use, such as "would_deny".
func (o Outcome) String() string { return nameOf(outcomeNames[:], uint8(o)) }

// MarshalText returns the name.
func (o Outcome) MarshalText() ([]byte, error) { return []byte(o.String()), nil }

func nameOf(names []string, i uint8) string {
	if int(i) < len(names) {
		return names[i]
	}
	return "unknown"
}

// Decisions is the number of decisions with the same rule name, path and outcome.
type Decisions struct {
	// Rule is the name of the rule. The first 128 names are counted separately; "" stands for
	// all further rules.
	Rule    string
	Path    Path
	Outcome Outcome
	Count   int64
}

// Histogram counts values in ranges.
type Histogram struct {
	// Bounds are the inclusive upper ends of the ranges, ascending. Counts has one element
	// more, for the values above the last bound.
	Bounds, Counts []int64
	// Sum is the sum of all values.
	Sum int64
}

// Count returns the number of all values.
func (h Histogram) Count() (n int64) {
	for _, c := range h.Counts {
		n += c
	}
	return n
}

// Metrics describes the state of a node. Counts begin at Start; other values are of this moment.
// No key and no secret is in Metrics.
type Metrics struct {
	Name, Cluster string
	Ready         bool
	// Members is the number of living replicas, with this replica. Unreachable members don't
	// answer this replica. Disagreeing members have another view. Both should soon return to 0.
	Members, Unreachable, Disagreeing int
	// OneWay means that this replica reaches others, but none of them is connected to it. If that
	// lasts, its port is closed, or it advertises a wrong address.
	OneWay bool
	// TableHash is equal on two replicas if both assign every partition to the same owner.
	TableHash uint64
	// GossipHealth is memberlist's score of this replica, from 0 (healthy) to 7.
	GossipHealth int

	// Decisions has all decisions of Take and Acquire, sorted by rule, path and outcome. The rule of
	// a middleware is listed from the start, with a Count of 0.
	Decisions []Decisions
	// Forwarding has the waiting times of callers for other replicas, in nanoseconds.
	Forwarding Histogram
	// Frames has the numbers of requests for each frame that was sent to another replica.
	Frames Histogram
	// QueueFull counts requests that found the queue to a peer full. StreamsLost counts streams
	// that broke or could not be opened. Silences counts how often a connected peer did not
	// answer in time.
	QueueFull, StreamsLost, Silences int64
	Peers                            []PeerMetrics
	// DatagramsDropped counts gossip that did not come from a replica of this cluster, or came more
	// than 12 s late. ConnectionsRejected counts connections of programs that are no such replica.
	DatagramsDropped, ConnectionsRejected int64

	// Buckets describes the memory of this replica's buckets, with the copies for other replicas.
	// Shares describes the buckets of the policy LocalShare.
	Buckets, Shares BucketMetrics
	Ownership       OwnershipMetrics
	Snapshots       SnapshotMetrics
	Slack           SlackMetrics
	// Settings are the changes of rules that hold on all replicas.
	Settings []Setting
	// IgnoredRefunds counts the tokens that callers of this replica refunded without effect: the charge was
	// degraded, or the owner has crashed, was paused or was not reached.
	IgnoredRefunds int64
	// Panics counts panics in the limiter.
	Panics int64
	// CertificateExpires is the end of the current certificate in Config.TLS, or zero.
	CertificateExpires time.Time
}

// PeerMetrics describes the connection to another replica.
type PeerMetrics struct {
	Name       string
	Connected  bool
	Silent     bool // the peer owes an answer, so requests fail at once
	Queued     int  // requests that wait to be sent
	Unanswered int  // frames without an answer
}

// BucketMetrics describes a table of buckets.
type BucketMetrics struct {
	Buckets  int // not full, or not yet removed
	Bytes    int
	MaxBytes int
	// Shared is the number of buckets that several keys share because the memory is full.
	// SharedDecisions counts decisions by such buckets.
	Shared          int
	SharedDecisions int64
	// Owed counts the debts of buckets: charges above the available tokens, by Wait, by Settle, and by
	// reports. Later requests wait for the tokens.
	Owed int64
	// Forgiven counts tokens that were admitted without the owner and not charged afterwards,
	// because the debt or the number of reports would have been too large.
	Forgiven int64
}

// SlackMetrics describes this replica's part in rules with slack. Decisions counts the requests under
// PathSlack.
type SlackMetrics struct {
	// Keys have unconfirmed tokens here, or are near their limit or blocked. Near MaxKeys, the requests of
	// further keys wait for their owners.
	Keys, MaxKeys int
	// Unconfirmed is the number of admitted tokens that their owners haven't confirmed yet. A crash of
	// this replica loses them.
	Unconfirmed int64
	// Unanswered counts the tokens whose owner didn't answer the report. They are charged later, like
	// those of degraded decisions.
	Unanswered int64
}

// OwnershipMetrics describes this replica's part in the ownership of the 1024 partitions.
type OwnershipMetrics struct {
	// This replica decides for Owned partitions. Sending partitions are on the way to the next owner.
	// The latest copy of Uncertain partitions may be here.
	Owned, Sending, Uncertain int
	// WithoutStandby counts the Owned partitions of which no other member has a whole copy, so that a
	// crash of this replica would lose them. After a change of the members it soon returns to 0, unless
	// this replica is alone.
	WithoutStandby int
	// Sent and Received count finished transfers. Rejected counts transfers that the receiver
	// rejected. Forced counts partitions that were taken over although a silent member did not
	// consent. Merged counts partitions that had two owners after a network split.
	Sent, Received, Rejected, Forced, Merged int64
	// Declined counts transfers for which this replica had no room. Lost counts partitions that have
	// lost some or all of their counts, because no copy was left or no replica had room. Suspensions
	// counts how often this process was paused for more than a second.
	Declined, Lost, Suspensions int64
	// Unreadable counts the items from other replicas and from snapshots that this replica has skipped,
	// such as a bucket with a time zone that it lacks. An item counts each time it arrives. The log names
	// the cause.
	Unreadable int64
	// TooFew says that fewer replicas answer than Config.MinReplicas.
	TooFew bool

	// CopyLag is the age of the oldest change that the standby has not acknowledged. A change
	// counts only once it is collected, after up to 0.1 s. A crash loses such changes. 0.1 s is normal.
	CopyLag                 time.Duration
	CopiedBytes, CopyErrors int64
	// Unreported counts the admitted tokens without a report to the owner yet. Reported counts the
	// tokens in received reports.
	Unreported, Reported int64
}

// newForwardingHistogram returns the histogram for Metrics.Forwarding, with ranges around the usual 50 ms.
func newForwardingHistogram() *stats.Histogram {
	const ms = int64(time.Millisecond)
	return stats.NewHistogram(ms/10, ms/5, ms/2, ms, 2*ms, 5*ms, 10*ms, 20*ms, 50*ms, 100*ms, 1000*ms, 10_000*ms)
}

// count counts a decision for the metrics.
func (n *Node) count(r *request, key string, a answer, d *bucket.Decision) {
	rule, path := r.rule, a.path
	if r.Op == store.Peek {
		return
	}
	outcome := Allowed
	switch {
	case d.WouldDeny:
		outcome = WouldDeny
	case !d.Allowed:
		outcome = Denied
	}
	n.decisions.Add(rule.Name(), r.Digest, uint8(path), uint8(outcome))
	if outcome != Allowed {
		n.topDenied.Add(r.Digest, rule.Name(), key, r.asked)
	}
	hasWaited := path == PathForwarded || path == PathStandby || path == PathPolicy
	if hasWaited {
		n.forwarding.Add(int64(a.time.Sub(r.asked)))
	}
}

// Metrics returns the current values. The cost is a fraction of a millisecond.
func (n *Node) Metrics() Metrics {
	m := Metrics{
		Name: n.Name(), Cluster: n.config.Cluster, Ready: n.Ready(), Members: 1,
		Buckets: bucketMetrics(n.store.Stats()), Shares: bucketMetrics(n.shares.Stats()),
		Ownership: OwnershipMetrics(n.ownership.Metrics()), Panics: n.panics.Load(), Settings: n.Settings(),
	}
	m.Forwarding.Bounds, m.Forwarding.Counts, m.Forwarding.Sum = n.forwarding.Read()
	for _, route := range catalog.List(&n.routes) {
		if route.Rule != nil {
			n.decisions.Declare(route.Rule.Name())
		}
	}
	for _, c := range n.decisions.List() {
		m.Decisions = append(m.Decisions, Decisions{c.Rule, Path(c.Path), Outcome(c.Outcome), c.Count})
	}
	m.Slack = SlackMetrics(n.slack.Metrics())
	m.IgnoredRefunds = n.refunds.ignored.Load()
	m.Buckets.Forgiven += n.ownership.Forgiven()
	if n.snapshots != nil {
		m.Snapshots = SnapshotMetrics(n.snapshots.Metrics())
	}
	if n.config.TLS != nil {
		_, m.CertificateExpires, _ = port.Validity(n.config.TLS) // watchCertificate logs the error
	}
	if !n.config.isStandalone() { // or unrelated nodes would seem to have different views
		m.addMembers(n)
		m.addTraffic(n)
	}
	return m
}

func bucketMetrics(s store.Stats) BucketMetrics {
	return BucketMetrics{
		Buckets: s.Buckets, Bytes: s.Bytes, MaxBytes: s.MaxBytes,
		Shared: s.Shared, SharedDecisions: s.Overflow, Owed: s.Owed, Forgiven: s.Forgiven,
	}
}

func (m *Metrics) addMembers(n *Node) {
	v := n.members.Roster()
	m.Members, m.TableHash, m.GossipHealth = len(v.Members), v.Table.Hash(), n.members.Health()
	m.OneWay = n.members.OneWay()
	for _, member := range v.Members {
		switch {
		case !member.Reachable():
			m.Unreachable++
		case !v.Agrees(member):
			m.Disagreeing++
		}
		if member.Peer != nil {
			h := member.Peer.Health()
			isSilent := h.State == transport.Silent || h.State == transport.Unresponsive
			m.Peers = append(m.Peers, PeerMetrics{member.Name, h.IsConnected(), isSilent, h.Queued, h.Unanswered})
		}
	}
}

func (m *Metrics) addTraffic(n *Node) {
	p := n.members.PortCounts()
	m.DatagramsDropped, m.ConnectionsRejected = p.Dropped, p.Rejected
	t := n.meter.Traffic()
	m.QueueFull, m.StreamsLost, m.Silences = t.Full, t.Lost, t.Silent
	m.Frames = Histogram{Counts: t.Frames[:], Sum: t.Requests}
	for i := range len(t.Frames) - 1 {
		m.Frames.Bounds = append(m.Frames.Bounds, 1<<i)
	}
}
