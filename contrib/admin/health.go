package admin

import (
	"fmt"
	"slices"

	"github.com/shoal-dev/shoal/cluster"
)

// health says whether the cluster is whole. docs/troubleshooting.md explains each text.
type health struct {
	Title    string
	IsGood   bool
	Figures  []string
	Problems []string
}

func healthOf(s *status) health {
	m := &s.Metrics
	ofCluster, ofReplica := clusterProblems(s), replicaProblems(m)
	h := health{Figures: figures(m, s.Members, s.LostMembers)}
	switch {
	case s.JoinProblem != "":
		h.Title = "This replica has not found its cluster"
		h.Problems = []string{fmt.Sprintf("The last search has failed: %s.", s.JoinProblem)}
	case len(ofCluster) > 0:
		h.Title = "The cluster is not whole"
	case len(s.Members) == 1:
		h.Title = "This replica counts alone"
		h.Problems = []string{"If the service has other replicas, they don't share its limits; check Bind and Seeds."}
	case len(ofReplica) > 0:
		h.Title = "This replica needs attention"
	default:
		h.Title, h.IsGood = "The cluster is whole", true
	}
	h.Problems = slices.Concat(h.Problems, ofCluster, ofReplica, pastProblems(s))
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
	return []string{
		count(len(members), "member"), count(len(zones), "zone"), count(len(lost), "lost member"),
		count(degraded, "degraded decision"), count(m.LostPartitions, "lost partition"),
	}
}

// clusterProblems returns the reasons why the cluster isn't whole.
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
	return problems
}

// replicaProblems returns the problems that a replica can have in a whole cluster.
func replicaProblems(m *cluster.Metrics) (problems []string) {
	if m.Buckets.Shared > 0 {
		problems = append(problems, "The memory for buckets is full, so new keys share buckets and may be denied early. Raise MaxMemory, or find the client that invents keys.")
	}
	if m.Snapshots.Unsaved > 0 {
		problems = append(problems, "Snapshots have not been saved for "+timeText(m.Snapshots.Unsaved)+". The log has the error.")
	}
	return problems
}

// pastProblems returns what has happened since the start. The cluster may be whole again.
func pastProblems(s *status) (problems []string) {
	m := &s.Metrics
	if m.LostPartitions > 0 {
		problems = append(problems, count(m.LostPartitions, "lost partition")+" since this replica started: it took them over without their counts and blocks.")
	}
	if s.Traffic.ConnectionsRejected > 0 {
		problems = append(problems, count(s.Traffic.ConnectionsRejected, "rejected connection")+
			" since this replica started: from a replica with another Secret or Cluster, or from another program. The log has the addresses.")
	}
	return problems
}
