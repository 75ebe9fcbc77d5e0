package ownership

import "github.com/shoal-dev/shoal/cluster/internal/handoff"

// Metrics has numbers of the present, and counts since the start.
type Metrics struct {
	Owned, Sending, Uncertain int   // partitions in this state
	Unreported                int64 // tokens that this replica has admitted, and the owner has not acknowledged
	// CopyLag is the time since the oldest change that its standby has not acknowledged, in
	// nanoseconds, and up to copyInterval more. If a partition has no standby with a whole copy, the
	// time counts from the loss of the last standby. 0 means that no copy is due.
	CopyLag int64

	Sent, Received int64 // transfers that have ended
	Rejected       int64 // transfers that the receiver has not accepted
	Forced         int64 // consents of silent members that were not awaited
	Merged         int64 // partitions that had two owners, after a split
	Suspensions    int64 // times that this process stood still
	CopiedBytes    int64 // sent to standbys
	CopyErrors     int64 // calls to standbys that failed
	Reported       int64 // tokens in the reports that this owner has charged
	Forgiven       int64 // tokens that were never reported, because there was no room for notes
}

// Metrics returns the present numbers.
func (o *Ownership) Metrics() Metrics {
	o.lock()
	defer o.mu.Unlock()
	m := o.metrics
	m.Forgiven = o.forgiven.Load()
	now := o.Now()
	lagsSince := func(since int64) {
		if since != 0 && len(o.members.Members) > 1 {
			m.CopyLag = max(m.CopyLag, now-since)
		}
	}
	for i := range o.partitions {
		if o.noted > 0 {
			m.Unreported += o.partitions[i].notes.unreported()
		}
		switch o.partitions[i].handoff.State() {
		case handoff.Owned:
			m.Owned++
			lagsSince(o.partitions[i].standby.since)
		case handoff.Sending:
			m.Sending++
		case handoff.Uncertain:
			m.Uncertain++
		}
	}
	for _, box := range o.outboxes {
		lagsSince(box.since)
		lagsSince(box.sent)
	}
	return m
}

// Partition is one partition as this replica sees it.
type Partition struct {
	State    string              // "owned", "sending", "uncertain", "copy" or "none"
	Owner    handoff.Incarnation // the last known owner
	Assigned handoff.Incarnation // the owner that the ring names
	Standby  handoff.Incarnation // the standby of the assigned owner
}

// Partitions returns all partitions, in the order of their numbers.
func (o *Ownership) Partitions() []Partition {
	all := make([]Partition, len(o.partitions))
	o.lock()
	for i := range all {
		p := &o.partitions[i]
		all[i] = Partition{State: p.handoff.State().String(), Owner: o.Owner(i)}
		if p.handoff.State() == handoff.None && p.usable {
			all[i].State = "copy"
		}
	}
	o.mu.Unlock()
	if v := o.view.Load(); v != nil {
		for i := range all { // without the lock, because Standby takes long
			all[i].Assigned, all[i].Standby = v.Assigned[i], v.Standby(i)
		}
	}
	return all
}
