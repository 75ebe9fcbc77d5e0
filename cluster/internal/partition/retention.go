package partition

// retention says why a replica must keep the buckets of a partition that it doesn't own. It makes
// sure that nobody drops the last copy.
type retention uint8

const (
	released              retention = iota // no need to keep the buckets: an owner has their charges
	untilConfirmed                         // no owner is known to have the charges
	untilSafe                              // the owner has the charges, but perhaps no standby or snapshot
	untilConfirmedAndSafe                  // both; this replica was the owner, or its storage has the only snapshot
)

// retentionEvent is an input to the state machine in retention.after.
type retentionEvent uint8

const (
	ownershipEnded retentionEvent = iota
	ownerMayLack                  // the view has changed, or the owner lacks a sibling
	needsSafety                   // this replica leaves, or wants to delete a snapshot
	ownerHasAll                   // the owner confirmed all charges; the caller checks safety
)

// after returns the retention that follows r on event e.
func (r retention) after(e retentionEvent) retention {
	const confirm, safe, both = untilConfirmed, untilSafe, untilConfirmedAndSafe
	return [...][4]retention{
		// before:      released, confirm, safe, both
		ownershipEnded: {both, both, both, both},
		ownerMayLack:   {confirm, confirm, both, both},
		needsSafety:    {safe, both, safe, both},
		ownerHasAll:    {released, released, safe, safe},
	}[e][r]
}

func (r retention) awaitsConfirmation() bool {
	return r == untilConfirmed || r == untilConfirmedAndSafe
}

func (r retention) awaitsSafety() bool { return r == untilSafe || r == untilConfirmedAndSafe }

// release ends the retention. Obsolete buckets that weren't retired become stale again.
func (p *partition) release() {
	p.retention = released
	if p.freshness == obsolete {
		p.freshness = stale
	}
}
