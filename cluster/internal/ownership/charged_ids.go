package ownership

import (
	"sync"

	"github.com/shoal-dev/shoal/cluster/internal/reports"
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/transport"
)

// maxDecisions bounds the decisionQueue. An owner decides fewer requests between two copies.
const maxDecisions = 1 << 16

// decisionQueue holds the IDs of the requests that the owner charged, until the next copy. Requests
// can't call the Table directly; see chargeQueue.
type decisionQueue struct {
	mu      sync.Mutex
	waiting []decision
}

type decision struct {
	reports.RequestCharge
	partition int
}

// DecideForPeer decides another replica's request if this replica is the owner. If the request is
// charged, it records the ID for the next copy.
//
// The owner A charges a request of C, but answers too late, so C admits it by other means and
// reports it. A copies the charge to the standby B, and crashes. B takes over and gets C's report.
// Only the ID tells B that its buckets have that charge already; see reports.ChargedIDs.
func (o *Ownership) DecideForPeer(ex *transport.Exchange, now clock.Instant) (isOwner bool) {
	return o.Store.DecideAndRecord(&ex.Request, now, &ex.Verdict, func() { o.recordDecision(ex) })
}

func (o *Ownership) recordDecision(ex *transport.Exchange) {
	// A copy carries a request's ID and tokens, but not the time of its turn in a queue. Without
	// that, the next owner could neither repeat the answer nor refund the turn, so turns are left
	// out.
	isTurn := ex.Request.MaxWait > 0 && ex.Verdict.Delay > 0
	if ex.Verdict.Charged <= 0 || isTurn {
		return
	}
	o.decisions.add(decision{reports.RequestCharge{ID: ex.ID, Tokens: ex.Verdict.Charged}, ex.Request.Digest.Partition()})
}

// collectDecisions moves the waiting decisions into the Table. o.mu is held.
func (o *Ownership) collectDecisions(now clock.Instant) {
	for _, d := range o.decisions.take() {
		o.table.RecordDecision(d.partition, d.RequestCharge, now)
	}
}

func (q *decisionQueue) add(d decision) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.waiting) < maxDecisions {
		q.waiting = append(q.waiting, d)
	}
}

func (q *decisionQueue) take() (taken []decision) {
	q.mu.Lock()
	defer q.mu.Unlock()
	taken, q.waiting = q.waiting, nil
	return taken
}
