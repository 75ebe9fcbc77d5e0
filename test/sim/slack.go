package sim

import (
	"time"

	"github.com/shoal-dev/shoal/internal/promise"
)

// The row Slack differs from the other rows: it holds for a key at all times, and not only during a
// fault. So it is no exposure, which would also excuse degraded decisions.

// reportTime is the longest time for which tokens wait for their report: a beat for each replica.
const reportTime = mostReplicas * 100 * time.Millisecond

// uncopiedTime returns the time from an admission until the standby has its charge.
func (k *key) uncopiedTime() time.Duration {
	if k.rule.Slack() > 0 {
		return reportTime + CopyTime
	}
	return CopyTime
}

// slackFacts counts the replicas that started, ended or crashed in the round.
func (t *trial) slackFacts() promise.Facts {
	living := len(t.round.living())
	facts := promise.Facts{Slack: t.rule.Slack()}
	for _, e := range t.round.episodes {
		if e.divided { // the replicas of one side end for the other side, and start again
			facts.Starts += living
		}
		for _, f := range e.faults {
			switch e.situationOf(f, t.key) {
			case promise.MembersChange:
				facts.Starts += max(1, len(f.Nodes))
			case promise.Crash:
				facts.Starts += len(f.Nodes)
				facts.Vanished += len(f.Nodes)
			case promise.CopiesLost:
				facts.Starts += living
				facts.Vanished += living
			}
		}
	}
	facts.Replicas = living - facts.Starts // the fewest that there may have been
	return facts
}

// overBySlack returns the tokens that the key may be ahead of its limit. Forgotten tokens pass again.
func (t *trial) overBySlack() int64 {
	facts := t.slackFacts()
	return promise.Slack.Over(facts) + promise.Slack.Forgotten(facts)
}
