package admin

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

// These thresholds match contrib/prom/alerts.yaml.
const (
	maxDegradedShare         = 0.01
	alertRange               = 5 * time.Minute
	degradedAlertDelay       = 6 * time.Minute
	offAlertDelay            = 15 * time.Minute
	maxCopyLag               = 2 * time.Second
	maxGossipHealth          = 2
	certificateWarningPeriod = 7 * 24 * time.Hour
)

// recentPeriod is how long the page keeps reporting degraded or unenforced decisions as a current
// problem after the last such decision. A long episode is reported for longer; see isOngoing.
const recentPeriod = 10 * time.Second

// maxSchedulingDelay is the delay above which the page reports overload. It exceeds the usual
// throttling pause under a CPU limit, which is up to 100 ms.
const maxSchedulingDelay = 200 * time.Millisecond

// health is the page's summary of the cluster's current state. The title is never "Healthy" while
// this replica sees a condition that triggers a paging alert, or a rule that is off or that an
// operator has suspended. docs/troubleshooting.md explains the messages.
type health struct {
	Title, Tone string
	Size        string    // cluster size, such as "3 members in 2 zones"
	Problems    sentences // the reasons for the title
	Notices     sentences // issues that aren't urgent
	Past        string
}

func healthOf(s *status, e enforcement) health {
	var failing sentences // why this replica can't share its limits with a cluster
	failing.addIf(s.JoinProblem != "", "This replica has not found its cluster: "+s.JoinProblem+".")
	failing.addIf(!s.Metrics.Ready, "This replica is not ready.")
	h := health{
		Size: formatClusterSize(s.Members, s.OtherAskers), Notices: slices.Concat(e.notices(s.Recent), notices(s)), Past: incidentSummary(s),
		Problems: slices.Concat(failing, e.problems(s.Recent), decisionProblems(s), memberProblems(s), dataProblems(s)),
	}
	switch {
	case len(failing) > 0:
		h.Title, h.Tone = "Failing", "bad"
	case len(h.Problems) > 0:
		h.Title, h.Tone = "Degraded", "warn"
	case len(s.UnreplacedMembers) > 0:
		// These members refuse connections; members that merely don't answer fall under the
		// previous case. They were probably killed, but may still be running behind a firewall, so
		// qualify the title.
		h.Title, h.Tone = "Healthy, if the lost members have stopped", "plain"
		h.Problems = []string{"Connections to " + abbreviateList(s.UnreplacedMembers) + " are refused. A replica that still runs there, behind a firewall, counts separately."}
	case len(s.Members) == 1:
		h.Title, h.Tone = "Healthy, if this is the only replica", "plain"
		h.Problems = []string{"This replica counts alone. If the service has other replicas, they don't share its limits; check Bind and Seeds."}
	default:
		h.Title, h.Tone = "Healthy", "good"
	}
	return h
}

func formatClusterSize(members []cluster.Member, otherAskers int) string {
	size, zones := pluralize(len(members)+otherAskers, "member"), map[string]bool{}
	for _, member := range members {
		if member.Zone != "" {
			zones[member.Zone] = true
		}
	}
	if len(zones) == 0 {
		return size
	}
	return size + " in " + pluralize(len(zones), "zone")
}

// isOngoing reports whether a run of degraded or unenforced decisions is still in progress, or
// lasted so long that its Prometheus alert may still be firing.
func isOngoing(e cluster.Episode, alertDelay time.Duration) bool {
	mayAlert := e.SinceFirst >= alertDelay && e.SinceLast <= alertRange
	return e.SinceLast < recentPeriod || mayAlert
}

// decisionProblems returns the reasons why decisions are inexact or slow.
func decisionProblems(s *status) (problems sentences) {
	delay := s.Metrics.SchedulingDelay
	problems.addIf(delay > maxSchedulingDelay, fmt.Sprintf("This replica is overloaded, so decisions are slow: its goroutines wait %.1f s for a CPU.", delay.Seconds()))
	r := s.Recent
	areManyDegraded := float64(r.Degraded) > maxDegradedShare*float64(r.Decisions)
	problems.addIf(areManyDegraded && isOngoing(r.DegradedEpisode, degradedAlertDelay),
		fmt.Sprintf("Limits are inexact: %s of %s in the last 5 minutes were made without the owner of the key.", formatNumber(r.Degraded), pluralize(r.Decisions, "decision")))
	problems.addIf(r.QueueFull > 0, "Another replica is too slow: "+pluralize(r.QueueFull, "request")+" found its queue full in the last 5 minutes.")
	wasRecentlyFull := r.FullMemoryEpisode != cluster.Episode{} && r.FullMemoryEpisode.SinceLast <= alertRange
	problems.addIf(wasRecentlyFull, "The memory for buckets is full, so new keys and keys with long logs may be denied early. Raise MaxMemory, or find the client that is sending so many distinct keys.")
	return problems
}

// memberProblems returns the connectivity problems between replicas.
func memberProblems(s *status) (problems sentences) {
	n := len(s.Members) - countAnswering(s.Members)
	problems.addIf(n > 0, "No answer from "+pluralize(n, "member")+", because of a crash, a lack of CPU, or a firewall.")
	problems.addIf(len(s.MaybeCutOff) > 0, "No contact with "+abbreviateList(s.MaybeCutOff)+". A replica that still runs there counts separately. If it is gone, replace it, or remove it from Seeds.")
	problems.addIf(s.OneWay, "This replica reaches others, but none of them is connected to it. If this lasts, a firewall blocks its port, or its Advertise is wrong.")
	return problems
}

// countAnswering leaves out the silent members, which still count as reachable, although requests fail.
func countAnswering(members []cluster.Member) int {
	return len(slices.DeleteFunc(slices.Clone(members), func(m cluster.Member) bool { return m.Silent || !m.Reachable }))
}

// dataProblems returns the problems with this replica's counts, rules and snapshots.
func dataProblems(s *status) (problems sentences) {
	problems.addIf(s.Recent.Losses > 0, "Counts may have been lost in the last 10 minutes, so some keys may have started with full buckets. The log says why.")
	problems.addIf(s.Metrics.RulesFailing, "The latest rules failed to load, so the previous ones stay in force. The log has the error.")
	unsaved := s.Metrics.Snapshots.Unsaved
	problems.addIf(unsaved > 0, "Snapshots have not been saved for "+formatDuration(unsaved)+". The log has the error.")
	return problems
}

// notices returns the issues that need attention but don't currently affect decisions.
func notices(s *status) (texts sentences) {
	m := &s.Metrics
	disagreeing := slices.DeleteFunc(slices.Clone(s.Members), func(m cluster.Member) bool { return m.Agrees || !m.Reachable })
	texts.addIf(len(disagreeing) > 0, "The view of the cluster differs on "+pluralize(len(disagreeing), "member")+".")
	moving := s.Ownership.Sending + s.Ownership.Uncertain
	texts.addIf(moving > 0, pluralize(moving, "partition")+" on the way to another replica. That usually takes milliseconds.")
	texts.addIf(s.Recent.SnapshotErrors > 0, "The snapshot storage has failed in the last 5 minutes. The log has the error.")
	texts.addIf(m.CopyLag > maxCopyLag, "The standbys are "+formatDuration(m.CopyLag)+" behind. A crash of this replica would lose the changes made in that time.")
	texts.addIf(s.GossipHealth > maxGossipHealth, "This replica answers gossip too late. It is short of CPU, or the network is dropping UDP packets.")
	hasCertificate := !m.CertificateExpires.IsZero()
	texts.addIf(hasCertificate && time.Until(m.CertificateExpires) < certificateWarningPeriod, "The certificate of this replica is valid only until "+formatDate(m.CertificateExpires)+".")
	texts.addIf(m.Panics > 0, pluralize(m.Panics, "panic")+" in the limiter since this replica started. This is a bug; the log has the stack trace.")
	return texts
}

// incidentSummary summarizes the incidents since this replica started, or returns "" if there were
// none.
func incidentSummary(s *status) string {
	var degraded int64
	for _, d := range s.Metrics.Decisions {
		if d.Path == bucket.PathStandby || d.Path == bucket.PathPolicy {
			degraded += d.Count
		}
	}
	var events sentences
	add := func(n int64, noun, rest string) { events.addIf(n > 0, pluralize(n, noun)+rest) }
	add(int64(len(s.LostMembers)), "member", " crashed or cut off in the last hour")
	add(degraded, "degraded decision", ", the last one "+formatDuration(s.Recent.DegradedEpisode.SinceLast)+" ago")
	add(s.Metrics.ForgivenTokens, "token", " not charged")
	add(s.Metrics.LostPartitions, "partition", " possibly lost")
	add(s.Traffic.ConnectionsRejected, "rejected connection", "")
	if len(events) == 0 {
		return ""
	}
	return "Since this replica started " + formatDuration(s.Metrics.Uptime) + " ago: " + strings.Join(events, "; ") + "."
}
