package admin

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/admin/internal/action"
	"github.com/shoal-dev/shoal/contrib/admin/internal/format"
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
	Size        string           // cluster size, such as "3 members in 2 zones"
	Problems    format.Sentences // the reasons for the title
	Notices     format.Sentences // issues that aren't urgent
	Past        string
}

func healthOf(s *status, e enforcement) health {
	var failing format.Sentences // why this replica can't share its limits with a cluster
	failing.AddIf(s.JoinProblem != "", "This replica has not found its cluster: "+s.JoinProblem+".")
	failing.AddIf(!s.Metrics.Ready, "This replica is not ready.")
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
		// Connections to these lost members are refused. (Members that merely don't answer are among the
		// Problems, in the previous case.) Their processes were probably killed, but a firewall can also
		// refuse connections to a running replica, so the title states a condition.
		h.Title, h.Tone = "Healthy, if the lost members have stopped", "plain"
		h.Problems = []string{"Connections to " + format.List(s.UnreplacedMembers) + " are refused. A replica that still runs there, behind a firewall, counts separately."}
	case len(s.Members) == 1:
		h.Title, h.Tone = "Healthy, if this is the only replica", "plain"
		h.Problems = []string{"This replica counts alone. If the service has other replicas, they don't share its limits; check Bind and Seeds."}
	default:
		h.Title, h.Tone = "Healthy", "good"
	}
	return h
}

func formatClusterSize(members []cluster.Member, otherAskers int) string {
	size, zones := format.Plural(len(members)+otherAskers, "member"), map[string]bool{}
	for _, member := range members {
		if member.Zone != "" {
			zones[member.Zone] = true
		}
	}
	if len(zones) == 0 {
		return size
	}
	return size + " in " + format.Plural(len(zones), "zone")
}

// isOngoing reports whether a run of degraded or unenforced decisions is still in progress, or
// lasted so long that its Prometheus alert may still be firing.
func isOngoing(e cluster.Episode, alertDelay time.Duration) bool {
	mayAlert := e.SinceFirst >= alertDelay && e.SinceLast <= alertRange
	return e.SinceLast < recentPeriod || mayAlert
}

// decisionProblems returns the reasons why decisions are inexact or slow.
func decisionProblems(s *status) (problems format.Sentences) {
	delay := s.Metrics.SchedulingDelay
	problems.AddIf(delay > maxSchedulingDelay, fmt.Sprintf("This replica is overloaded, so decisions are slow: its goroutines wait %.1f s for a CPU.", delay.Seconds()))
	r := s.Recent
	areManyDegraded := float64(r.Degraded) > maxDegradedShare*float64(r.Decisions)
	problems.AddIf(areManyDegraded && isOngoing(r.DegradedEpisode, degradedAlertDelay),
		fmt.Sprintf("Limits are inexact: %s of %s in the last 5 minutes were made without the owner of the key.", format.Number(r.Degraded), format.Plural(r.Decisions, "decision")))
	problems.AddIf(r.QueueFull > 0, "Another replica is too slow: "+format.Plural(r.QueueFull, "request")+" found its queue full in the last 5 minutes.")
	wasRecentlyFull := r.FullMemoryEpisode != cluster.Episode{} && r.FullMemoryEpisode.SinceLast <= alertRange
	problems.AddIf(wasRecentlyFull, "The memory for buckets is full, so new keys and keys with long logs may be denied early. Raise MaxMemory, or find the client that is sending so many distinct keys.")
	return problems
}

// memberProblems returns the connectivity problems between replicas.
func memberProblems(s *status) (problems format.Sentences) {
	n := len(s.Members) - action.CountAnswering(s.Members)
	problems.AddIf(n > 0, "No answer from "+format.Plural(n, "member")+", because of a crash, a lack of CPU, or a firewall.")
	problems.AddIf(len(s.MaybeCutOff) > 0, "No contact with "+format.List(s.MaybeCutOff)+". A replica that still runs there counts separately. If it is gone, replace it, or remove it from Seeds.")
	problems.AddIf(s.OneWay, "This replica reaches others, but none of them is connected to it. If this lasts, a firewall blocks its port, or its Advertise is wrong.")
	return problems
}

// dataProblems returns the problems with this replica's counts, rules and snapshots.
func dataProblems(s *status) (problems format.Sentences) {
	problems.AddIf(s.Recent.Losses > 0, "Counts may have been lost in the last 10 minutes, so some keys may have started with full buckets. The log says why.")
	problems.AddIf(s.Metrics.RulesFailing, "The latest rules failed to load, so the previous ones stay in force. The log has the error.")
	unsaved := s.Metrics.Snapshots.Unsaved
	problems.AddIf(unsaved > 0, "Snapshots have not been saved for "+format.Duration(unsaved)+". The log has the error.")
	return problems
}

// notices returns the issues that need attention but don't currently affect decisions.
func notices(s *status) (texts format.Sentences) {
	m := &s.Metrics
	disagreeing := slices.DeleteFunc(slices.Clone(s.Members), func(m cluster.Member) bool { return m.Agrees || !m.Reachable })
	texts.AddIf(len(disagreeing) > 0, "The view of the cluster differs on "+format.Plural(len(disagreeing), "member")+".")
	moving := s.Ownership.Sending + s.Ownership.Uncertain
	texts.AddIf(moving > 0, format.Plural(moving, "partition")+" on the way to another replica. That usually takes milliseconds.")
	texts.AddIf(s.Recent.SnapshotErrors > 0, "The snapshot storage has failed in the last 5 minutes. The log has the error.")
	texts.AddIf(m.CopyLag > maxCopyLag, "The standbys are "+format.Duration(m.CopyLag)+" behind. A crash of this replica would lose the changes made in that time.")
	texts.AddIf(s.GossipHealth > maxGossipHealth, "This replica answers gossip too late. It is short of CPU, or the network is dropping UDP packets.")
	hasCertificate := !m.CertificateExpires.IsZero()
	texts.AddIf(hasCertificate && time.Until(m.CertificateExpires) < certificateWarningPeriod, "The certificate of this replica is valid only until "+format.Date(m.CertificateExpires)+".")
	texts.AddIf(m.Panics > 0, format.Plural(m.Panics, "panic")+" in the limiter since this replica started. This is a bug; the log has the stack trace.")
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
	var events format.Sentences
	add := func(n int64, noun, rest string) { events.AddIf(n > 0, format.Plural(n, noun)+rest) }
	add(int64(len(s.LostMembers)), "member", " crashed or cut off in the last hour")
	add(degraded, "degraded decision", ", the last one "+format.Duration(s.Recent.DegradedEpisode.SinceLast)+" ago")
	add(s.Metrics.ForgivenTokens, "token", " not charged")
	add(s.Metrics.LostPartitions, "partition", " possibly lost")
	add(s.Traffic.ConnectionsRejected, "rejected connection", "")
	if len(events) == 0 {
		return ""
	}
	return "Since this replica started " + format.Duration(s.Metrics.Uptime) + " ago: " + strings.Join(events, "; ") + "."
}
