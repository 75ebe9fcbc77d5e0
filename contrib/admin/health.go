package admin

import (
	"fmt"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/cluster"
)

// The thresholds of contrib/prom/alerts.yaml.
const (
	maxDegradedShare = 0.01
	maxCopyLag       = 2 * time.Second
	maxGossipHealth  = 2
	certificateTime  = 7 * 24 * time.Hour
)

// health says whether the cluster is healthy. It is good unless this replica sees the condition of an alert in
// contrib/prom/alerts.yaml, but doesn't wait as the alerts do. docs/troubleshooting.md explains each text.
type health struct {
	Title    string
	IsGood   bool
	Figures  []string
	Problems []string
}

func healthOf(s *status) health {
	m := &s.Metrics
	ofCluster, ofLimits, ofReplica := clusterProblems(s), limitProblems(s), replicaProblems(s)
	h := health{Figures: figures(m, s.Members, s.LostMembers)}
	switch {
	case s.JoinProblem != "":
		h.Title = "This replica has not found its cluster"
		h.Problems = []string{fmt.Sprintf("The last search has failed: %s.", s.JoinProblem)}
	case len(ofCluster) > 0:
		h.Title = "The cluster is unhealthy"
	case len(ofLimits) > 0:
		h.Title = "The cluster is healthy, but too much may pass"
	case len(ofReplica) > 0:
		h.Title = "This replica needs attention"
	case len(s.Members) == 1:
		h.Title = "This replica counts alone"
		h.Problems = []string{"If the service has other replicas, they don't share its limits; check Bind and Seeds."}
	case len(s.MissingSeeds) > 0:
		h.Title, h.IsGood = "The cluster is healthy, unless a missing seed still runs", true
		h.Problems = []string{"This replica can't join " + count(len(s.MissingSeeds), "seed") + ", such as " + s.MissingSeeds[0] + ". A replica that runs there counts separately."}
	default:
		h.Title, h.IsGood = "The cluster is healthy", true
	}
	h.Problems = slices.Concat(h.Problems, ofCluster, ofLimits, ofReplica, pastProblems(s))
	return h
}

func figures(m *cluster.Metrics, members []cluster.Member, lost []string) []string {
	zones := map[string]bool{}
	for _, member := range members {
		if member.Zone != "" {
			zones[member.Zone] = true
		}
	}
	var degraded int64
	for _, d := range m.Decisions {
		if d.Path == cluster.PathStandby || d.Path == cluster.PathPolicy {
			degraded += d.Count
		}
	}
	all := []string{count(len(members), "member")}
	if len(zones) > 0 {
		all = append(all, count(len(zones), "zone"))
	}
	return append(all, count(len(lost), "lost member"), count(degraded, "degraded decision"), count(m.LostPartitions, "partition")+" perhaps lost")
}

// clusterProblems returns the reasons why the cluster is unhealthy.
func clusterProblems(s *status) (problems []string) {
	m, lost := &s.Metrics, s.LostMembers
	if len(lost) > 0 {
		problems = append(problems, count(len(lost), "lost member")+": crashed or cut off within the last hour. Those that still run count separately, and don't get changes made here.")
	}
	if m.TooFew {
		problems = append(problems, "Fewer replicas answer than MinReplicas, so the failure policies decide for keys whose counts are elsewhere.")
	}
	if s.OneWay {
		problems = append(problems, "This replica reaches others, but none of them is connected to it. If this lasts, a firewall blocks its port, or its Advertise is wrong.")
	}
	if !m.Ready {
		problems = append(problems, "This replica is not ready.")
	}
	if m.Unreachable > 0 {
		problems = append(problems, "No answer from "+count(m.Unreachable, "member")+". If this lasts, a firewall blocks the port, or the member lacks CPU.")
	}
	disagreeing := slices.DeleteFunc(slices.Clone(s.Members), func(m cluster.Member) bool { return m.Agrees || !m.Reachable })
	if len(disagreeing) > 0 {
		problems = append(problems, "Another view of the cluster at "+count(len(disagreeing), "member")+".")
	}
	if moving := s.Ownership.Sending + s.Ownership.Uncertain; moving > 0 {
		problems = append(problems, count(moving, "partition")+" on the way to another replica. That usually takes milliseconds.")
	}
	return problems
}

// limitProblems returns the reasons why limits may not hold in a healthy cluster.
func limitProblems(s *status) (problems []string) {
	r := s.Recent
	if r.Losses > 0 {
		problems = append(problems, "Counts were perhaps lost within the last 10 minutes, so some keys may have started with full buckets. The log and the metrics say why.")
	}
	if r.Off > 0 {
		problems = append(problems, "A rule that is off has let "+count(r.Off, "request")+" pass within the last 5 minutes.")
	}
	if float64(r.Degraded) > maxDegradedShare*float64(r.Decisions) {
		problems = append(problems, fmt.Sprintf("%d of %d decisions within the last 5 minutes were made without the owner of the key.", r.Degraded, r.Decisions))
	}
	return problems
}

// replicaProblems returns the problems that a replica can have in a healthy cluster.
func replicaProblems(s *status) (problems []string) {
	m := &s.Metrics
	if m.RulesFailing {
		problems = append(problems, "The latest rules don't load, so the previous ones stay in force. The log has the mistake.")
	}
	if m.Buckets.Shared > 0 {
		problems = append(problems, "The memory for buckets is full, so new keys share buckets and may be denied early. Raise MaxMemory, or find the client that invents keys.")
	}
	if m.Snapshots.Unsaved > 0 {
		problems = append(problems, "Snapshots have not been saved for "+timeText(m.Snapshots.Unsaved)+". The log has the error.")
	} else if s.Recent.SnapshotErrors > 0 {
		problems = append(problems, "The storage of the snapshots has failed within the last 5 minutes. The log has the error.")
	}
	if m.CopyLag > maxCopyLag {
		problems = append(problems, "The standbys are "+timeText(m.CopyLag)+" behind. A crash of this replica would lose the changes of that time.")
	}
	if s.GossipHealth > maxGossipHealth {
		problems = append(problems, "This replica answers gossip too late. It lacks CPU, or the network loses UDP packets.")
	}
	hasCertificate := !m.CertificateExpires.IsZero()
	if hasCertificate && time.Until(m.CertificateExpires) < certificateTime {
		problems = append(problems, "The certificate of this replica is valid only until "+m.CertificateExpires.UTC().Format(time.RFC3339)+".")
	}
	if m.Panics > 0 {
		problems = append(problems, count(m.Panics, "panic")+" in the limiter since this replica started. This is a bug; the log has the stack.")
	}
	return problems
}

// pastProblems returns what has happened since the start. The cluster may be healthy again.
func pastProblems(s *status) (problems []string) {
	m := &s.Metrics
	if m.LostPartitions > 0 {
		problems = append(problems, count(m.LostPartitions, "partition")+" perhaps lost since this replica started: it took them over without their counts and blocks, which return only if a replica with a copy comes back.")
	}
	if s.Traffic.ConnectionsRejected > 0 {
		problems = append(problems, count(s.Traffic.ConnectionsRejected, "rejected connection")+
			" since this replica started: from a replica with another Secret or Cluster, or from another program. The log has the addresses.")
	}
	return problems
}
