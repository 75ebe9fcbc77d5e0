package partition

// retention says why a replica must keep the buckets of a partition that it doesn't own. It makes
// sure that nobody drops the last copy.
type retention uint8

const (
	released              retention = iota // no need to keep the buckets: an owner has their charges
	untilConfirmed                         // no owner is known to have the charges
	untilSafe                              // the owner has the charges, but perhaps no standby or snapshot
	untilConfirmedAndSafe                  // the owner must both confirm the charges and back them up
)

// retentionEvent is an input to the state machine in retention.after.
type retentionEvent uint8

const (
	ownershipEnded retentionEvent = iota
	ownerMayLack                  // the owner may lack our charges, as after a change of the view
	backupNeeded                  // this replica is leaving or deleting a snapshot, so the owner needs a backup
	ownerHasAll                   // the owner confirmed all charges, but may have no backup yet
)

// after returns the retention that follows r on event e.
func (r retention) after(e retentionEvent) retention {
	const confirm, safe, both = untilConfirmed, untilSafe, untilConfirmedAndSafe
	return [...][4]retention{
		// before:      released, confirm, safe, both
		ownershipEnded: {both, both, both, both},
		ownerMayLack:   {confirm, confirm, both, both},
		backupNeeded:   {safe, both, safe, both},
		ownerHasAll:    {released, released, safe, safe},
	}[e][r]
}

func (r retention) awaitsConfirmation() bool {
	return r == untilConfirmed || r == untilConfirmedAndSafe
}

func (r retention) awaitsBackup() bool { return r == untilSafe || r == untilConfirmedAndSafe }

// endRetention records that this replica no longer has to keep its buckets. If they were waiting to
// be dropped, they remain as an ordinary stale copy.
func (p *partition) endRetention() {
	p.retention = released
	if p.freshness == obsolete {
		p.freshness = stale
	}
}
