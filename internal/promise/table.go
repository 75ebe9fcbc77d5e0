package promise

import (
	"fmt"
	"strings"
)

type row struct {
	situation              string
	over, early, forgotten cell
}

// cell is a promise in words, and as a number.
type cell struct {
	text  string
	bound func(Facts) int64
}

var table = [...]row{
	Healthy: {
		situation: "the owner answers in time, directly or through the standby: with late or repeated messages, one cut link, any deadline of a client, a clock step",
		over:      cell{"0", zero},
		early:     cell{"0", zero},
		forgotten: cell{"none", zero},
	},
	MembersChange: {
		situation: "joins, leaves, rolling deploys, autoscaling; `AskOnly` replicas that come and vanish",
		over:      cell{"0", zero},
		early:     cell{"0", zero},
		forgotten: cell{"none", zero},
	},
	Slack: {
		situation: "a rule with slack, also after a block",
		over:      cell{"≤ S, and one allowance for each replica that starts or ends; paid back", slackOver},
		early:     cell{"≤ S", slack},
		forgotten: cell{"a crashed asker's allowance", vanishedAllowances},
	},
	SilentOwner: {
		situation: "the owner is slow or silent, packets are lost, processes are starved; or a replica is below `MinReplicas`",
		over:      cell{"≤ max(b, N) + r·t while it lasts; charged afterwards", withoutOwner},
		early:     cell{"while it lasts, and what is charged afterwards", unbounded},
		forgotten: cell{"none", zero},
	},
	Crash: {
		situation: "a replica or a whole zone crashes, and the standby survives or leaves in good order",
		over:      cell{"the row above, until the takeover", withoutOwner},
		early:     cell{"requests under way; refunds of earlier charges", unbounded},
		forgotten: cell{"what wasn't yet copied or reported: usually 100 ms", uncopied},
	},
	CopiesLost: {
		situation: "owner and standby both crash before a takeover (1 to 3 s); or all replicas restart",
		over:      cell{"≤ b", Facts.burst},
		early:     cell{"0", zero},
		forgotten: cell{"those buckets; survivors count and log it. With snapshots that can be written: the last 5 s, and none after `Close`", unsaved},
	},
	Split: {
		situation: "a network split, with each side at or above `MinReplicas`",
		over:      cell{"each side admits the whole limit, again in each split", otherSides},
		early:     cell{"0", zero},
		forgotten: cell{"the smaller of the two counts", smallerCount},
	},
	FullMemory: {
		situation: "memory is full",
		over:      cell{"0", zero},
		early:     cell{"only new keys of the limit that filled it", zero}, // the bound of every other key
		forgotten: cell{"none while the cluster has room; otherwise counted and logged", zero},
	},
}

func zero(Facts) int64      { return 0 }
func unbounded(Facts) int64 { return Unbounded }

func slack(f Facts) int64              { return f.Slack }
func slackOver(f Facts) int64          { return f.Slack + int64(f.Starts)*f.allowance() }
func vanishedAllowances(f Facts) int64 { return int64(f.Vanished) * f.allowance() }
func uncopied(f Facts) int64           { return f.Uncopied }
func smallerCount(f Facts) int64       { return f.SmallerCount }

func unsaved(f Facts) int64 {
	if !f.Snapshots {
		return Unbounded
	}
	return f.Unsaved
}

// withoutOwner is what the standby, or all local shares together, admit. A local share has at least one token.
func withoutOwner(f Facts) int64 { return max(f.burst(), int64(f.Replicas)) + f.refill() }

// otherSides is what all sides of a split but one admit.
func otherSides(f Facts) int64 { return int64(max(f.Sides, 2)-1) * (f.burst() + f.refill()) }

// Markdown returns the table as docs/guarantees.md shows it.
func Markdown() string {
	var b strings.Builder
	b.WriteString("| situation | over | early | forgotten |\n|---|---|---|---|\n")
	for _, r := range table {
		fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", r.situation, r.over.text, r.early.text, r.forgotten.text)
	}
	return b.String()
}
