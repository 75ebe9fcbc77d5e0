package series

import (
	"slices"
	"time"

	"github.com/shoal-dev/shoal/cluster"
)

// Table returns all metrics.
func Table() []Metric {
	var all []Metric
	for _, part := range [][]Metric{decisionMetrics(), bucketMetrics(), memberMetrics(), peerMetrics(), partitionMetrics()} {
		all = append(all, part...)
	}
	for i, m := range all {
		if m.Kind == Gauge {
			all[i].Values = untilClosed(m.Values)
		}
	}
	return all
}

// untilClosed wraps a gauge so that it reports nothing once the node is closed. A process may serve
// metrics for minutes after Close, and would otherwise seem to be cut off from its cluster.
func untilClosed(values func(*Sample, Add)) func(*Sample, Add) {
	return func(m *Sample, add Add) {
		if !m.Closed {
			values(m, add)
		}
	}
}

func decisionMetrics() []Metric {
	return []Metric{
		{
			Name: "shoal.decisions", Unit: "{decision}", Kind: Counter, Labels: []string{"rule", "path", "outcome"},
			Help: "Decisions for callers of this replica.",
			Values: func(m *Sample, add Add) {
				for _, d := range withZeros(m.Decisions) {
					add(float64(d.Count), ruleLabel(d.Rule), d.Path.String(), d.Outcome.String())
				}
			},
		}, {
			Name: "shoal.forwarding", Unit: "s", Kind: Histogram, Divisor: float64(time.Second),
			Help:      "Time that callers waited for other replicas.",
			Histogram: func(m *Sample) cluster.Histogram { return m.Forwarding },
		},
		gauge("shoal.waiting", "{call}", "Callers that wait for a turn of one of this replica's keys, or on this replica for a slot.", func(m *Sample) float64 { return float64(m.Waiting) }),
		gauge("shoal.scheduling.delay", "s", "How long goroutines have recently waited for a processor. Timeouts grow to ten times that.", func(m *Sample) float64 { return m.SchedulingDelay.Seconds() }),
		gauge("shoal.rules.failing", "", "1 if the latest rules have failed to load, according to Config.RulesError.", func(m *Sample) float64 { return boolToFloat(m.RulesFailing) }),
		gauge("shoal.tokens.unreported", "{token}", "Tokens that this replica admitted without the owner, and has not reported yet.", func(m *Sample) float64 { return float64(m.Status.Ownership.Unreported) }),
		counter("shoal.tokens.reported", "{token}", "Tokens that other replicas admitted without this owner, and reported.", func(m *Sample) int64 { return m.Status.Ownership.Reported }),
		counter("shoal.tokens.owed", "{token}", "Tokens that were charged although the bucket didn't have them.", func(m *Sample) int64 { return m.Status.Ownership.Owed }),
		counter("shoal.refunds.ignored", "{token}", "Tokens whose refund may have had no effect, because of a failure or a queue.", func(m *Sample) int64 { return m.IgnoredRefunds }),
		counter("shoal.leases.lapsed", "{lease}", "Slots that were neither renewed nor released within their ttl, as when their holder has crashed or hangs.", func(m *Sample) int64 { return m.LapsedLeases }),
		gauge("shoal.slack.keys", "{key}", "Keys that have unconfirmed tokens here, or are near their limit under a rule with slack. Beyond 65536, requests wait for the owner.", func(m *Sample) float64 { return float64(m.Status.Slack.Keys) }),
		gauge("shoal.slack.unconfirmed", "{token}", "Tokens that this replica admitted by slack, and that their owners have not confirmed yet.", func(m *Sample) float64 { return float64(m.Status.Slack.Unconfirmed) }),
		counter("shoal.slack.unanswered", "{token}", "Tokens admitted by slack whose report the owner did not answer. They are charged later.", func(m *Sample) int64 { return m.Status.Slack.Unanswered }),
		counter("shoal.tokens.forgiven", "{token}", "Tokens that were admitted without the owner and never charged.", func(m *Sample) int64 { return m.ForgivenTokens }),
	}
}

func bucketMetrics() []Metric {
	return []Metric{
		perStoreMetric("shoal.buckets", "{bucket}", Gauge, "Buckets in memory, including the copies for other replicas. Full buckets need no memory.", func(b *cluster.BucketMetrics) int64 { return int64(b.Buckets) }),
		perStoreMetric("shoal.memory", "By", Gauge, "Memory used by buckets.", func(b *cluster.BucketMetrics) int64 { return int64(b.Bytes) }),
		perStoreMetric("shoal.memory.limit", "By", Gauge, "Memory limit for buckets.", func(b *cluster.BucketMetrics) int64 { return int64(b.MaxBytes) }),
		perStoreMetric("shoal.buckets.shared", "{bucket}", Gauge, "Buckets shared by keys without room. They remain until refilled.", func(b *cluster.BucketMetrics) int64 { return int64(b.Shared) }),
		perStoreMetric("shoal.buckets.shared.decisions", "{decision}", Counter, "Decisions by shared buckets, or for a log without room to grow. Such a decision may deny a key early.", func(b *cluster.BucketMetrics) int64 { return b.SharedDecisions }),
	}
}

// perStoreMetric returns a metric with two values, told apart by the label store: "keys" for the regular
// buckets, and "shares" for the buckets of the failure policy LocalShare.
func perStoreMetric(name, unit string, kind Kind, help string, value func(*cluster.BucketMetrics) int64) Metric {
	return Metric{
		Name: name, Unit: unit, Kind: kind, Labels: []string{"store"}, Help: help,
		Values: func(m *Sample, add Add) {
			add(float64(value(&m.Buckets)), "keys")
			add(float64(value(&m.Shares)), "shares")
		},
	}
}

// hashBits is the number of hash bits to export, few enough that a float64 holds them exactly.
const hashBits = 52

func memberMetrics() []Metric {
	return []Metric{
		gauge("shoal.ready", "", "1 if the replica is ready for requests.", func(m *Sample) float64 { return boolToFloat(m.Ready) }),
		gauge("shoal.uptime", "s", "Time since the start of the replica.", func(m *Sample) float64 { return m.Uptime.Seconds() }),
		gauge("shoal.join.failing", "", "1 if the replica has never met another one, and its last search has failed.", func(m *Sample) float64 { return boolToFloat(m.Status.JoinProblem != "") }),
		gauge("shoal.members", "{member}", "Live replicas, including this one.", func(m *Sample) float64 { return float64(m.Members) }),
		gauge("shoal.members.unreachable", "{member}", "Members that don't answer this replica.", func(m *Sample) float64 { return float64(m.Unreachable) }),
		gauge("shoal.members.lost", "{member}", "Members that vanished within the last hour without leaving, and aren't back. They have crashed or are cut off.", func(m *Sample) float64 { return float64(len(m.Status.LostMembers)) }),
		{
			Name: "shoal.link.missing", Kind: Gauge, Labels: []string{"link"}, Values: missingLinks,
			Help: "1 for each lost member, and each seed that this replica can't join. If both ends report a link, both are running but count separately.",
		},
		gauge("shoal.members.disagreeing", "{member}", "Members whose view differs from this replica's.", func(m *Sample) float64 { return float64(countDisagreeing(m.Status.Members)) }),
		gauge("shoal.table.hash", "", "First 52 bits of a hash of the assigned owners. Replicas with the same view have the same value.", func(m *Sample) float64 { return float64(m.Status.TableHash >> (64 - hashBits)) }),
		gauge("shoal.gossip.health", "", "This replica's memberlist health score, from 0 (healthy) to 7.", func(m *Sample) float64 { return float64(m.Status.GossipHealth) }),
		counter("shoal.suspensions", "{suspension}", "Times that this process was paused for more than a second.", func(m *Sample) int64 { return m.Status.Ownership.Suspensions }),
		counter("shoal.snapshots.saved", "By", "Bytes of saved snapshots.", func(m *Sample) int64 { return m.Snapshots.SavedBytes }),
		gauge("shoal.snapshots.unsaved", "s", "How long saving snapshots has been failing, or 0.", func(m *Sample) float64 { return m.Snapshots.Unsaved.Seconds() }),
		counter("shoal.snapshots.errors", "{error}", "Failed calls to the snapshot storage.", func(m *Sample) int64 { return m.Snapshots.Errors }),
		counter("shoal.snapshots.unusable", "{snapshot}", "Snapshots that could not be restored.", func(m *Sample) int64 { return m.Snapshots.Unusable }),
		counter("shoal.panics", "{panic}", "Panics in the limiter.", func(m *Sample) int64 { return m.Panics }),
		gauge("shoal.certificate.expiry", "s", "Unix time at which the certificate in Config.TLS or the sidecar's -tls-cert expires, or 0 if there is none.", func(m *Sample) float64 {
			// Without a certificate, the time is zero, and its Unix time is negative.
			return max(0, float64(m.CertificateExpires.Unix()))
		}),
	}
}

// missingLinks reports 1 for the link from this replica to each lost member and each missing seed. The
// label holds the two addresses in sorted order, so that both ends report the same label. The alert
// ShoalSplit relies on that: after a crash only one end reports the link, and in a split both ends do.
func missingLinks(m *Sample, add Add) {
	self, missing := m.Status.Address, slices.Concat(m.Status.LostMembers, m.Status.MissingSeeds)
	slices.Sort(missing)
	for _, other := range slices.Compact(missing) {
		add(1, min(self, other)+" "+max(self, other))
	}
}

func countDisagreeing(members []cluster.Member) (n int) {
	for _, m := range members {
		if m.Reachable && !m.Agrees {
			n++
		}
	}
	return n
}

func peerMetrics() []Metric {
	return []Metric{
		{
			Name: "shoal.frame.requests", Unit: "{request}", Kind: Histogram, Divisor: 1,
			Help:      "Requests in each frame to another replica.",
			Histogram: func(m *Sample) cluster.Histogram { return m.Status.Traffic.Frames },
		},
		counter("shoal.queue.full", "{request}", "Requests that found the queue to another replica full.", func(m *Sample) int64 { return m.Status.Traffic.QueueFull }),
		counter("shoal.streams.lost", "{stream}", "Streams to other replicas that broke or could not be opened.", func(m *Sample) int64 { return m.Status.Traffic.StreamsLost }),
		counter("shoal.datagrams.dropped", "{datagram}", "Gossip that did not come from a replica of this cluster, or came too late.", func(m *Sample) int64 { return m.Status.Traffic.DatagramsDropped }),
		counter("shoal.connections.rejected", "{connection}", "Connections from programs that are not replicas of this cluster.", func(m *Sample) int64 { return m.Status.Traffic.ConnectionsRejected }),
		counter("shoal.silences", "{silence}", "Times that a connected peer did not answer in time.", func(m *Sample) int64 { return m.Status.Traffic.Silences }),
		perPeerGauge("shoal.peer.reachable", "", "1 if the peer answers this replica.", func(p cluster.Member) float64 { return boolToFloat(p.Reachable) }),
		perPeerGauge("shoal.peer.connected", "", "1 if the peer is connected.", func(p cluster.Member) float64 { return boolToFloat(p.Connected) }),
		perPeerGauge("shoal.peer.silent", "", "1 if an answer from the peer is overdue. Requests to the peer fail at once.", func(p cluster.Member) float64 { return boolToFloat(p.Silent) }),
		perPeerGauge("shoal.peer.queue", "{request}", "Requests waiting to be sent to the peer.", func(p cluster.Member) float64 { return float64(p.Queued) }),
		perPeerGauge("shoal.peer.unanswered", "{frame}", "Frames without an answer from the peer.", func(p cluster.Member) float64 { return float64(p.Unanswered) }),
	}
}

func partitionMetrics() []Metric {
	return []Metric{
		{
			Name: "shoal.partitions", Unit: "{partition}", Kind: Gauge, Labels: []string{"state"},
			Help: "Partitions, out of 1024, that this replica owns, is sending to another replica, or may have the latest copy of.",
			Values: func(m *Sample, add Add) {
				add(float64(m.Status.Ownership.Owned), "owned")
				add(float64(m.Status.Ownership.Sending), "sending")
				add(float64(m.Status.Ownership.Uncertain), "uncertain")
			},
		}, {
			Name: "shoal.transfers", Unit: "{partition}", Kind: Counter, Labels: []string{"result"},
			Help: "Partitions that this replica sent, received, tried to send to a replica that rejected the transfer, or had no room for.",
			Values: func(m *Sample, add Add) {
				add(float64(m.Status.Ownership.Sent), "sent")
				add(float64(m.Status.Ownership.Received), "received")
				add(float64(m.Status.Ownership.Rejected), "rejected")
				add(float64(m.Status.Ownership.Declined), "no_room")
			},
		},
		gauge("shoal.partitions.without.standby", "{partition}", "Owned partitions of which no other replica has a complete copy. A crash of this replica would lose them.", func(m *Sample) float64 { return float64(m.WithoutStandby) }),
		counter("shoal.partitions.lost", "{partition}", "Partitions that may have lost counts, because no current copy was reachable or the memory was full. They stay counted if a paused or cut-off replica brings the counts back.", func(m *Sample) int64 { return m.LostPartitions }),
		counter("shoal.items.unreadable", "{item}", "Items from other replicas or snapshots that this replica could not read and skipped, such as buckets with an unknown time zone.", func(m *Sample) int64 { return m.UnreadableItems }),
		counter("shoal.partitions.forced", "{partition}", "Partitions that were taken over without the consent of a silent member.", func(m *Sample) int64 { return m.Status.Ownership.Forced }),
		counter("shoal.partitions.merged", "{partition}", "Partitions that had two owners after a network split.", func(m *Sample) int64 { return m.Status.Ownership.Merged }),
		gauge("shoal.copy.lag", "s", "Age of the oldest change that the standby has not acknowledged.", func(m *Sample) float64 { return m.CopyLag.Seconds() }),
		counter("shoal.copy.sent", "By", "Bytes of copies sent to standbys.", func(m *Sample) int64 { return m.Status.Ownership.CopiedBytes }),
		counter("shoal.copy.errors", "{call}", "Copies that a standby did not acknowledge.", func(m *Sample) int64 { return m.Status.Ownership.CopyErrors }),
	}
}

func counter(name, unit, help string, value func(*Sample) int64) Metric {
	return Metric{Name: name, Unit: unit, Kind: Counter, Help: help, Values: func(m *Sample, add Add) { add(float64(value(m))) }}
}

func gauge(name, unit, help string, value func(*Sample) float64) Metric {
	return Metric{Name: name, Unit: unit, Kind: Gauge, Help: help, Values: func(m *Sample, add Add) { add(value(m)) }}
}

func perPeerGauge(name, unit, help string, value func(cluster.Member) float64) Metric {
	return Metric{Name: name, Unit: unit, Kind: Gauge, Labels: []string{"peer"}, Help: help, Values: func(m *Sample, add Add) {
		for _, p := range m.Status.Members {
			// Skip the reachable members with AskOnly. There may be thousands of them, and each exports
			// the series for its own connections.
			isHealthyAsker := p.AskOnly && p.Reachable
			if !p.Self && !isHealthyAsker {
				add(value(p), p.Name)
			}
		}
	}}
}
