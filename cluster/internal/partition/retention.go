package partition

// retention says why a replica must keep the buckets of a partition that it doesn't own. It makes
// sure that nobody drops the last copy.
type retention uint8

const (
	released              retention = iota // an owner has all that they contain
	untilConfirmed                         // no owner is known to have it
	untilSafe                              // the owner has it, but may have no standby or no snapshot of it yet
	untilConfirmedAndSafe                  // both; this replica was the owner, or its storage has the only snapshot
)

// retentionEvent is what changes a retention, besides partition.release.
type retentionEvent uint8

const (
	ownershipEnded retentionEvent = iota
	ownerMayLack                  // the view has changed, or the owner lacks a sibling
	needsSafety                   // this replica leaves, or wants to delete a snapshot
	ownerHasAll                   // whether the partition is safe is up to the caller
)

// after returns the next retention.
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

// release ends the retention. Obsolete buckets that are still there count as stale again.
func (p *partition) release() {
	p.retention = released
	if p.freshness == obsolete {
		p.freshness = stale
	}
}
