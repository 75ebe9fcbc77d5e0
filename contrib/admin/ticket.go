package admin

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/parallel"
	"github.com/shoal-dev/shoal/internal/spent"
)

// tickets lets each question be answered once, although every click may reach another replica. It
// keeps its state in the cluster's buckets, and is safe for concurrent use.
//
// A question gets a ticket, which names up to three entries with different owners. Confirm and
// Cancel both claim the ticket. Only the request that is first at every entry may act, and it then
// records its outcome for the others.
//
// One entry isn't enough. Its owner may crash before the standby has a copy of the claim, and the
// ticket would be open again.
type tickets struct {
	node  *cluster.Node
	marks map[outcome]*bucket.Rule // the rule that counts each mark
	all   *bucket.Rule             // reads all marks; the index of a limit is its outcome
}

// An outcome says what has become of a question.
type outcome int

// The outcomes before numMarks are also the marks of an entry.
const (
	claimed    outcome = iota // a request has claimed the ticket, and recorded nothing so far
	canceled                  // the operator has canceled the action
	refused                   // the action has changed nothing
	unanswered                // the action has failed, but may have taken effect
	partlyDone                // the action has taken effect, with a caveat
	done
	numMarks

	open    // nobody has answered the question
	unknown // an entry is lost or expired, or its owner doesn't answer
)

// The mark "claimed" counts the issue of a ticket and its claims. A claim has an even weight, so an
// entry that has lost its issue never looks open, or claimed for the first time.
const issueWeight, claimWeight = 1, 2

const (
	entriesPerTicket = 3
	maxOwnersAsked   = 2 * entriesPerTicket // each silent one costs a RequestTimeout
	maxCandidates    = 64                   // random entries that issue tries, to find different owners
	ticketTTL        = 12 * time.Hour

	// outcomeTimeout is how long the second click of a double click waits for the first one's
	// outcome. An action waits for the other replicas for up to 2 s.
	outcomeTimeout      = 5 * time.Second
	outcomePollInterval = 100 * time.Millisecond
)

func newTickets(node *cluster.Node) *tickets {
	// The policy exempts a rule from the kill switch.
	rule := func(limits ...string) *bucket.Rule {
		return bucket.MustRule("shoal confirmations", strings.Join(limits, "; ")+"; policy deny")
	}
	ts := &tickets{node: node, marks: map[outcome]*bucket.Rule{}}
	var limits []string
	for mark := range numMarks {
		limit := fmt.Sprintf("mark%d = 1000 per %.0f hours fixed", mark, ticketTTL.Hours())
		ts.marks[mark], limits = rule(limit), append(limits, limit)
	}
	ts.all = rule(limits...)
	return ts
}

// issue returns a new ticket, or "" if no owner answers. It skips those that don't, so that one slow
// replica stops no action.
func (ts *tickets) issue(ctx context.Context) (ticket string) {
	var entries []string
	isAsked := map[string]bool{}
	for range maxCandidates {
		entry := rand.Text()
		owner := ts.node.Locate(ts.all, spent.UnrankedKey(entry)).Owner
		if isAsked[owner] {
			continue
		}
		isAsked[owner] = true
		if count, isExact := ts.add(ctx, entry, claimed, issueWeight); isExact && count == issueWeight {
			entries = append(entries, entry)
		}
		if len(entries) == entriesPerTicket || len(isAsked) == maxOwnersAsked {
			break
		}
	}
	return strings.Join(entries, ".")
}

// claim returns open to at most one caller, who must then call record. The others get the outcome.
func (ts *tickets) claim(ctx context.Context, ticket string) outcome {
	if ts.read(ctx, ticket) != open {
		return ts.await(ctx, ticket)
	}
	// All requests claim the entries in the same order. Otherwise two could each win one, and
	// neither would act.
	for _, entry := range entriesOf(ticket) {
		count, isExact := ts.add(ctx, entry, claimed, claimWeight)
		if !isExact {
			return unknown
		}
		if count != issueWeight+claimWeight {
			return ts.await(ctx, ticket)
		}
	}
	return open
}

// record stores the outcome of a claimed ticket.
func (ts *tickets) record(ctx context.Context, ticket string, o outcome) {
	parallel.Each(entriesOf(ticket), func(entry string) { ts.add(ctx, entry, o, 1) })
}

// await returns the outcome of a ticket that the caller couldn't claim, which is never open.
func (ts *tickets) await(ctx context.Context, ticket string) outcome {
	deadline := time.Now().Add(outcomeTimeout)
	o := ts.read(ctx, ticket)
	for o == claimed && time.Now().Before(deadline) {
		time.Sleep(outcomePollInterval)
		o = ts.read(ctx, ticket)
	}
	if o == open {
		return unknown
	}
	return o
}

// read returns the outcome of a ticket, and changes nothing. One entry proves a claim or its
// outcome, but only all together prove that the ticket is open.
func (ts *tickets) read(ctx context.Context, ticket string) outcome {
	result := open
	for _, entry := range entriesOf(ticket) {
		switch o := ts.readEntry(ctx, entry); o {
		case open:
		case unknown, claimed:
			if result != claimed {
				result = o
			}
		default:
			return o
		}
	}
	return result
}

func (ts *tickets) readEntry(ctx context.Context, entry string) outcome {
	usage, err := ts.node.Usage(ctx, ts.all, spent.UnrankedKey(entry))
	if err != nil || usage.Shared { // a shared bucket has the marks of other entries
		return unknown
	}
	count := usage.Limits[claimed].Used
	if count == 0 { // never issued, or lost
		return unknown
	}
	for mark := done; mark > claimed; mark-- { // an urgent action may have several outcomes
		if usage.Limits[mark].Used > 0 {
			return mark
		}
	}
	switch {
	case count > issueWeight:
		return claimed
	case count == issueWeight && !usage.Degraded: // a standby's copy may lack a claim
		return open
	}
	return unknown
}

// add adds to a mark of an entry, and returns its new count. isExact reports whether that count comes
// from the owner. Unlike Take, Adjust isn't counted among the service's decisions.
func (ts *tickets) add(ctx context.Context, entry string, mark outcome, weight int64) (count int64, isExact bool) {
	d, err := ts.node.Adjust(ctx, ts.marks[mark], spent.UnrankedKey(entry), weight)
	return ts.marks[mark].Capacity() - d.Remaining, err == nil && !d.Degraded
}

func entriesOf(ticket string) []string { return strings.SplitN(ticket, ".", entriesPerTicket) }
