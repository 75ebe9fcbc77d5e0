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
		situation: "the owner answers in time, directly or through the standby",
		over:      cell{"0", zero},
		early:     cell{"0", zero},
		forgotten: cell{"none", zero},
	},
	MembersChange: {
		situation: "replicas join or leave",
		over:      cell{"0", zero},
		early:     cell{"0", zero},
		forgotten: cell{"none", zero},
	},
	Slack: {
		situation: "a rule with slack, also after a block",
		over:      cell{"≤ S, and one allowance for each replica that starts or ends; paid back", slackOver},
		early:     cell{"≤ S", slack},
		forgotten: cell{"a crashed replica's allowance", vanishedAllowances},
	},
	SilentOwner: {
		situation: "the owner is slow, frozen or out of reach",
		over:      cell{"≤ max(b, N) + r·t, charged afterwards", withoutOwner},
		early:     cell{"while it lasts; afterwards only for keys that were over their limit", unbounded},
		forgotten: cell{"none, unless a window begins meanwhile", zero},
	},
	Crash: {
		situation: "a replica or a zone crashes",
		over:      cell{"the same, until the failover", withoutOwner},
		early:     cell{"until the failover; open reservations of the dead replica", unbounded},
		forgotten: cell{"what wasn't yet copied or reported: usually 100 ms", uncopied},
	},
	CopiesLost: {
		situation: "all copies of a bucket are lost",
		over:      cell{"≤ b", Facts.burst},
		early:     cell{"0", zero},
		forgotten: cell{"that bucket; with snapshots, its last 5 s", unsaved},
	},
	Split: {
		situation: "a network split into k sides",
		over:      cell{"≤ (k − 1) · (b + r·t)", otherSides},
		early:     cell{"only by the failure policy", zero}, // zero applies to the owners' decisions
		forgotten: cell{"the requests of the failover; without a sum, the smaller of the counts", unsummed},
	},
	FullMemory: { // zero applies to the keys that always find room
		situation: "memory is full",
		over:      cell{"only keys without room, with no bound", zero},
		early:     cell{"only keys without room", zero},
		forgotten: cell{"charges that find no room, at owner or standby", zero},
	},
}

func zero(Facts) int64      { return 0 }
func unbounded(Facts) int64 { return Unbounded }

func slack(f Facts) int64              { return f.Slack }
func slackOver(f Facts) int64          { return f.Slack + int64(f.Starts)*f.allowance() }
func vanishedAllowances(f Facts) int64 { return int64(f.Vanished) * f.allowance() }
func uncopied(f Facts) int64           { return f.Uncopied }

func unsummed(f Facts) int64 {
	if f.IsSummed {
		return f.Degraded
	}
	return f.SmallerCount
}

func unsaved(f Facts) int64 {
	if !f.Snapshots {
		return Unbounded
	}
	return f.Unsaved
}

// withoutOwner is what the standby, or all local shares together, admit. A local share has at least
// one token.
func withoutOwner(f Facts) int64 { return max(f.burst(), int64(f.Replicas)) + f.refill() }

// otherSides is what all sides of a split but one admit.
func otherSides(f Facts) int64 { return int64(max(f.Sides, 2)-1) * (f.burst() + f.refill()) }

// Markdown returns the table as docs/internals/bounds.md shows it.
func Markdown() string {
	var b strings.Builder
	b.WriteString("| situation | over | early | forgotten |\n|---|---|---|---|\n")
	for _, r := range table {
		fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", r.situation, r.over.text, r.early.text, r.forgotten.text)
	}
	return b.String()
}
