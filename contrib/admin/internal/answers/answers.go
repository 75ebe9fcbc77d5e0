// Package answers lets each question of the admin page be answered once, although every click may reach
// another replica.
//
// The ID of a question names up to three entries with different owners. Confirm and Cancel both claim
// them. A request wins if it is first at every entry whose owner answers, and these are a majority.
// It then records its outcome for the others. So a crash may lose one claim, and a frozen replica
// stops no click. A click that such a replica holds has lost when it runs again. A request that doesn't
// win abandons its claims, so the entries also show when nobody has won.
//
// A single entry for each question would be much simpler, but has two faults. If its owner crashes or is
// replaced before the claim is copied, the next click wins again, and a refund runs twice. And while its
// owner is frozen, no click can win, so with three replicas a third of all questions can't be answered.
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

// The outcomes before numMarks are also the marks of an entry.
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

// IsInDoubt reports whether no winner has recorded o, so an urgent action may have run, or may still run.
func (o Outcome) IsInDoubt() bool { return o == claimed || o == Abandoned || o == unknown }

// The mark "claimed" counts the creation of an entry and its claims. A claim has an even weight, so an
// entry that has lost its creation never looks open, or claimed for the first time. Abandoning a
// claim raises it to abandonedWeight, so the count modulo 54 shows the claims that aren't abandoned.
// That weight is a compromise: 27 pending claims would look like none, and after 18 abandoned ones the
// count nears the mark's limit of 1,000. Replicas of all releases must use the same weights.
const creationWeight, claimWeight, abandonedWeight = 1, 2, 54

const (
	entriesPerQuestion = 3
	maxOwnersAsked     = 2 * entriesPerQuestion // each silent one costs a RequestTimeout
	maxCandidates      = 64                     // random entries that create tries, to find different owners
	questionTTL        = 12 * time.Hour

	// outcomeTimeout is how long the second click of a double click waits for the first one's
	// outcome. An action waits for the other replicas for up to 2 s.
	outcomeTimeout      = 5 * time.Second
	outcomePollInterval = 100 * time.Millisecond
)

// New returns the register of a node's cluster.
func New(node *cluster.Node) *Register {
	// The policy exempts a rule from the kill switch.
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

// Create returns the ID of a new question, or "" if no owner answers. It skips those that don't.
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

// Claim returns Open to at most one caller, who must then call Record. The others get the outcome.
func (r *Register) Claim(ctx context.Context, id string) Outcome {
	// All requests claim the entries in the same order. Otherwise two could each win one, and
	// neither would act.
	won, entries := 0, entriesOf(id)
	abandon := func(entry string) { r.add(ctx, entry, claimed, abandonedWeight-claimWeight) } // a silent owner gets it later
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

// Withdraw ends a question whose action hasn't run, and returns o. After that the action never runs.
// If another request has claimed the question, or may have, it returns that one's outcome instead.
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

// await returns the outcome of a question that the caller couldn't claim, which is never open.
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

// Read returns the outcome of a question, and changes nothing. One entry proves a claim or its
// outcome, but only a majority proves that the question is open, or abandoned.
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
	for mark := Done; mark > claimed; mark-- { // an urgent action may have several outcomes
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

// areMajorityOfOwners reports whether so many entries of a question decide it for the whole cluster. A replica
// that a split has left alone owns every entry, but the other side may have won them too.
func (r *Register) areMajorityOfOwners(entries int, id string) bool {
	return isMajority(min(entries, len(r.node.Status().Members)), id)
}

func entriesOf(id string) []string { return strings.SplitN(id, ".", entriesPerQuestion) }

func isMajority(entries int, id string) bool { return 2*entries > len(entriesOf(id)) }
