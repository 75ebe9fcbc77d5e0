// Package answers ensures that a question of the admin page, such as "Give 500 tokens back?", is answered at
// most once, although each click on Confirm or Cancel may reach a different replica.
//
// The clicks are decided by a vote. The ID of a question names up to three entries, which are keys in the
// cluster's buckets with different owners. The request of each click claims the entries. It wins if it is the
// first claimant at every entry whose owner answers, and those entries are a majority. The winner acts, and
// records the outcome in the entries, where later requests read it. So the vote survives the crash of one of
// three owners, and one frozen owner doesn't keep a click from winning. If a click is stuck at a frozen
// replica while another click wins, the stuck click loses when the replica resumes. A request that doesn't
// win marks its claims as abandoned, so the entries also show when nobody has won.
//
// One token for each question, which the first click takes, would be much simpler than a vote, but has two
// faults. If the token's owner crashes or freezes before its standby has a copy of the claim, the next owner
// hands out the token again, and a refund runs twice. And while the owner is frozen, no click can win, so one
// frozen replica of three makes a third of all clicks fail.
package answers

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/backchannel"
	"github.com/shoal-dev/shoal/internal/parallel"
)

// A Register keeps the answers in the cluster's buckets. It is safe for concurrent use.
type Register struct {
	node  *cluster.Node
	marks map[Outcome]*bucket.Rule // the rule that counts each mark
	all   *bucket.Rule             // reads all marks; the index of a limit is its outcome
}

// An Outcome says what has become of a question.
type Outcome int

// Each outcome before numMarks is also a mark: a counter in each entry, which is kept as the used tokens of
// one limit. A request records an outcome by adding to that outcome's mark.
const (
	claimed    Outcome = iota // a request has claimed the question, and recorded nothing so far
	Canceled                  // the operator has canceled the action
	Refused                   // the action has changed nothing
	Unanswered                // the action has failed, but may have taken effect
	PartlyDone                // the action has taken effect, with a caveat
	Done
	numMarks

	Open      // nobody has answered the question
	Abandoned // no request has won, and none can any more
	unknown   // the entries are lost or expired, or their owners don't answer
)

// IsInDoubt reports whether o is neither Open nor an outcome that a winner has recorded. That includes
// Abandoned, because the page runs urgent actions, such as the kill switch, without winning the vote. Such an
// action may have run, or may still run.
func (o Outcome) IsInDoubt() bool { return o == claimed || o == Abandoned || o == unknown }

// The mark "claimed" holds the state of an entry in one number. Creating the entry adds 1, a claim adds 2,
// and abandoning a claim adds another 52, for a total of 54. So 1 means open, 3 claimed once, 55 that the
// only claim is abandoned, and 57 that one claim is abandoned and another is pending.
//
// Only the creation has an odd weight. An entry that was lost in a crash restarts at 0 and stays even, so it
// never looks open, or claimed for the first time. The count modulo 54 shows the pending claims. The weight
// 54 is a compromise: 27 pending claims would look like one abandoned claim, and a larger weight would reach
// the mark's limit of 1,000 sooner, which now has room for 18 abandoned claims. Replicas of all releases must
// use the same weights.
const creationWeight, claimWeight, abandonedWeight = 1, 2, 54

const (
	entriesPerQuestion = 3
	maxOwnersAsked     = 2 * entriesPerQuestion // each owner that doesn't answer delays Create by a RequestTimeout
	maxCandidates      = 64                     // random entries that Create tries, to find different owners
	questionTTL        = 12 * time.Hour

	// outcomeTimeout is how long the second click of a double click waits for the first one's
	// outcome. An action waits for the other replicas for up to 2 s.
	outcomeTimeout      = 5 * time.Second
	outcomePollInterval = 100 * time.Millisecond
)

// New returns the register of a node's cluster.
func New(node *cluster.Node) *Register {
	// The kill switch spares rules with "policy deny". Without that policy it would switch these rules off,
	// and no answer would be recorded.
	rule := func(limits ...string) *bucket.Rule {
		return bucket.MustRule("shoal confirmations", strings.Join(limits, "; ")+"; policy deny")
	}
	r := &Register{node: node, marks: map[Outcome]*bucket.Rule{}}
	var limits []string
	for mark := range numMarks {
		limit := fmt.Sprintf("mark%d = 1000 per %.0f hours fixed", mark, questionTTL.Hours())
		r.marks[mark], limits = rule(limit), append(limits, limit)
	}
	r.all = rule(limits...)
	return r
}

// Create creates the entries of a new question, and returns the question's ID. It skips owners that don't
// answer, and returns "" if no owner answers.
func (r *Register) Create(ctx context.Context) (id string) {
	var entries []string
	isAsked := map[string]bool{}
	for range maxCandidates {
		entry := rand.Text()
		owner := r.node.Locate(r.all, backchannel.UnrankedKey(entry)).Owner
		if isAsked[owner] {
			continue
		}
		isAsked[owner] = true
		if count, isExact := r.add(ctx, entry, claimed, creationWeight); isExact && count == creationWeight {
			entries = append(entries, entry)
		}
		if len(entries) == entriesPerQuestion || len(isAsked) == maxOwnersAsked {
			break
		}
	}
	return strings.Join(entries, ".")
}

// Claim tries to win a question. It returns Open to at most one caller, who must then call Record. Any other
// caller gets the question's outcome, which may be in doubt. If the winner is still acting, Claim waits up to
// outcomeTimeout for that outcome.
func (r *Register) Claim(ctx context.Context, id string) Outcome {
	// All requests claim the entries in the same order. Otherwise two requests could each be first at a
	// different entry, both would lose, and the action wouldn't run.
	won, entries := 0, entriesOf(id)
	abandon := func(entry string) { r.add(ctx, entry, claimed, abandonedWeight-claimWeight) } // a frozen owner applies this when it resumes
	for i, entry := range entries {
		switch count, isExact := r.add(ctx, entry, claimed, claimWeight); {
		case !isExact:
		case count == creationWeight+claimWeight:
			won++
		default:
			parallel.Each(entries[:i+1], abandon)
			return r.await(ctx, id)
		}
	}
	if !r.areMajorityOfOwners(won, id) {
		parallel.Each(entries, abandon)
		return unknown
	}
	return Open
}

// Withdraw ends a question without running its action: it claims the question, records o, and returns o. No
// later click can win. If another request has claimed the question, or may have, Withdraw returns what Claim
// has returned instead.
func (r *Register) Withdraw(ctx context.Context, id string, o Outcome) Outcome {
	if earlier := r.Claim(ctx, id); earlier != Open {
		return earlier
	}
	r.Record(ctx, id, o)
	return o
}

// Record stores the outcome of a claimed question.
func (r *Register) Record(ctx context.Context, id string, o Outcome) {
	parallel.Each(entriesOf(id), func(entry string) { r.add(ctx, entry, o, 1) })
}

// await returns the outcome of a question that the caller has failed to claim. While a claim is pending, it
// waits up to outcomeTimeout. It never returns Open, which would tell the caller to run the action.
func (r *Register) await(ctx context.Context, id string) Outcome {
	deadline := time.Now().Add(outcomeTimeout)
	o := r.Read(ctx, id)
	for o == claimed && time.Now().Before(deadline) {
		time.Sleep(outcomePollInterval)
		o = r.Read(ctx, id)
	}
	if o == Open {
		return unknown
	}
	return o
}

// Read returns the outcome of a question, and changes nothing. One entry is enough to prove a claim or an
// outcome. But a single entry may have missed the winner's claim, so only a majority of the entries proves
// that the question is open, or abandoned.
func (r *Register) Read(ctx context.Context, id string) Outcome {
	counts := map[Outcome]int{}
	for _, entry := range entriesOf(id) {
		o := r.readEntry(ctx, entry)
		if o != Open && !o.IsInDoubt() {
			return o
		}
		counts[o]++
	}
	switch {
	case counts[claimed] > 0:
		return claimed
	case isMajority(counts[Open], id):
		return Open
	case r.areMajorityOfOwners(counts[Abandoned], id):
		return Abandoned
	}
	return unknown
}

func (r *Register) readEntry(ctx context.Context, entry string) Outcome {
	usage, err := r.node.Usage(ctx, r.all, backchannel.UnrankedKey(entry))
	if err != nil || usage.Shared { // a shared bucket has the marks of other entries
		return unknown
	}
	count := usage.Limits[claimed].Used
	if count%claimWeight != creationWeight { // never created, or lost
		return unknown
	}
	for mark := Done; mark > claimed; mark-- { // an urgent action (see IsInDoubt) may add a second mark; the highest counts
		if usage.Limits[mark].Used > 0 {
			return mark
		}
	}
	switch {
	case count%abandonedWeight != creationWeight:
		return claimed
	case usage.Degraded: // a standby's copy may lack a claim
		return unknown
	case count > creationWeight:
		return Abandoned
	}
	return Open
}

// add adds to a mark of an entry, and returns its new count. isExact reports whether that count comes
// from the owner. Unlike Take, Adjust isn't counted among the service's decisions.
func (r *Register) add(ctx context.Context, entry string, mark Outcome, weight int64) (count int64, isExact bool) {
	d, err := r.node.Adjust(ctx, r.marks[mark], backchannel.UnrankedKey(entry), weight)
	return r.marks[mark].Capacity() - d.Remaining, err == nil && !d.Degraded
}

// areMajorityOfOwners reports whether the given number of entries is a majority of a question's entries,
// counting at most one entry for each current member. A replica that a split has left alone becomes the owner
// of all three entries, and could win them all, while the other side of the split wins them too. With one
// member, those three count as one, which is no majority.
func (r *Register) areMajorityOfOwners(entries int, id string) bool {
	return isMajority(min(entries, len(r.node.Status().Members)), id)
}

func entriesOf(id string) []string { return strings.SplitN(id, ".", entriesPerQuestion) }

func isMajority(entries int, id string) bool { return 2*entries > len(entriesOf(id)) }
