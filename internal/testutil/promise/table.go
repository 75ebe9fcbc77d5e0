package promise

import (
	"fmt"
	"strings"
)

// The four promises that a user can remember. The table has the numbers.
const (
	FreeRefusals  = "**A refused request costs nothing** but its penalties."
	KnowledgeUsed = "**What is known is used.** The failure policy never admits a key that the replica, or a standby that answers, still remembers as used up or blocked."
	NoDebt        = "**An outage leaves no debt** for a client that stayed within its limit."
	Bounded       = "**Nothing grows without a bound:** the time of a call, memory, goroutines, the log."
)

const footnote = "¹ With a `RequestTimeout` of up to 250 ms, and longer in proportion to a higher one; without starvation, packet loss or a cut link; and if two thirds of the replicas survive, not counting `AskOnly` ones. Gossip is slower in large clusters: allow a second more with over 20 replicas of any kind."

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
		situation: "the owner answers in time, directly or through the standby: with late or repeated messages, one cut link, any deadline of a client, a clock step, replicas in several regions",
		over:      cell{"0", zero},
		early:     cell{"0", zero},
		forgotten: cell{"none", zero},
	},
	MembersChange: {
		situation: "joins, leaves, rolling deploys, autoscaling, also if ready replicas fall below `MinReplicas`; `AskOnly` replicas that come and vanish",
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
		situation: "the owner is slow or silent, packets are lost, processes are starved for less than a second at a time; an `AskOnly` replica is cut off",
		over:      cell{"≤ max(b, N) + r·t while it lasts; [charged afterwards](#late-charges), unless it has come back", withoutOwner},
		early:     cell{"while it lasts; afterwards only for keys that were over their limit", unbounded},
		forgotten: cell{"none", zero},
	},
	Crash: {
		situation: "a replica or a zone crashes, and the standby survives or leaves in good order. The takeover takes 3 s at most¹",
		over:      cell{"the row above, until the takeover", withoutOwner},
		early:     cell{"requests under way; refunds of earlier charges", unbounded},
		forgotten: cell{"what wasn't yet copied or reported: usually 100 ms", uncopied},
	},
	CopiesLost: {
		situation: "owner and standby both crash before a takeover; or all replicas restart",
		over:      cell{"≤ b", Facts.burst},
		early:     cell{"0", zero},
		forgotten: cell{"those buckets; survivors count and log it. With snapshots: the last 5 s, and none after `Close`", unsaved},
	},
	Split: {
		situation: "a network split",
		over:      cell{"a side with the key's count admits what remains. A side without it starts from zero, or uses the failure policy if it is below `MinReplicas`. All local shares together: ≤ max(b, N) + r·t, and one share for each replica that starts meanwhile", otherSides},
		early:     cell{"only by the failure policy", zero}, // the bound of the owners
		forgotten: cell{"the smaller of the counts", smallerCount},
	},
	FullMemory: {
		situation: "memory is full",
		over:      cell{"0, except for a key that has [shared a bucket](#memory)", zero},
		early:     cell{"only new keys of the rules that filled it", zero}, // the bound of every other key
		forgotten: cell{"none while the cluster has room for each bucket twice, [except at a takeover](#memory); otherwise counted and logged", zero},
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

// Sentences returns the four promises as docs/guarantees.md shows them.
func Sentences() string {
	var b strings.Builder
	for i, sentence := range []string{FreeRefusals, KnowledgeUsed, NoDebt, Bounded} {
		fmt.Fprintf(&b, "%d. %s\n", i+1, sentence)
	}
	return b.String()
}

// Markdown returns the table as docs/guarantees.md shows it.
func Markdown() string {
	var b strings.Builder
	b.WriteString("| situation | over | early | forgotten |\n|---|---|---|---|\n")
	for _, r := range table {
		fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", r.situation, r.over.text, r.early.text, r.forgotten.text)
	}
	fmt.Fprintf(&b, "\n%s\n", footnote)
	return b.String()
}
