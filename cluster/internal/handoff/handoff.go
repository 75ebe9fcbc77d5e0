// Package handoff is the lowest of three layers: it decides who owns a partition, package partition
// moves and copies the buckets, and package ownership adds the lock, the clock and the I/O.
//
// An owner hands its partition to a second replica without losing a charge, and at no time do both
// replicas decide. The caller sends the messages.
//
//	p.Release(view, receiver)                       // the ring names another owner
//	m, due := p.Pending(view, receiver, receiver)   // send m until an answer comes
//	reply, effect := q.Receive(viewOfReceiver, m)   // the receiver must install the buckets, and owns them
//	p.Receive(view, reply)                          // the sender may forget the partition
//
// The hash ring only says which replica should own a partition: the assigned owner. Each replica computes
// that from its view, its own list of the members, and views may differ for a while. Different views delay
// a transfer, and never make a second owner.
//
//	state      event                                   next state
//	None       Transfer received                       Owned
//	None       Claim has the consent of all members    Owned
//	Owned      Release                                 Sending
//	Owned      Suspend                                 Uncertain
//	Sending    Accepted received                       None
//	Sending    Rejected received                       Owned
//	Sending    Forgotten received                      Uncertain
//	Sending    the receiver has departed               Uncertain
//	Uncertain  Transfer received, or Claim completed   Owned
//	Uncertain  OwnedHere received from the new owner   None
//
// A replica in state Sending repeats the transfer until the receiver answers. The sender never
// takes the partition back by itself, because the receiver may be the owner.
//
// At the first start and after a crash a partition has no owner. Then the assigned owner claims the
// partition. Every member must consent, must have the same view, and promises to reject older transfers. A
// change of the view ends the claim. So one replica's mistake makes no second owner: if A wrongly takes the
// owner B for dead and claims the partition, the member C still has B in its view, and refuses.
//
// After a network split a partition may have two owners. One of the two sends a transfer, and the
// receiver merges the two owners' buckets of each key.
//
// The tests run the handlers in every order of events: messages are lost, delayed and repeated, and
// replicas join, leave, restart and crash. Removing any one rule makes a test fail.
package handoff

import "github.com/shoal-dev/shoal/cluster/internal/replica"

// Version orders the events of a partition: by Counter, then by Incarnation.
type Version struct {
	Counter     uint64
	Incarnation replica.Incarnation
}

// After reports whether v is later than w.
func (v Version) After(w Version) bool {
	return v.Counter > w.Counter || v.Counter == w.Counter && v.Incarnation > w.Incarnation
}

func later(v, w Version) Version {
	if w.After(v) {
		return w
	}
	return v
}

// State is a replica's ownership state for one partition.
type State uint8

// The states. The documentation of the package has a table of the transitions.
const (
	None      State = iota // not the owner; the replica may have a copy
	Owned                  // the owner; the replica decides requests
	Sending                // the former owner; the receiver hasn't answered its transfer
	Uncertain              // a former owner that doesn't know whether there is a new owner
)

// Kind is the kind of a Message. The numbers are part of the protocol between replicas.
type Kind uint8

// The kinds of messages: three requests, then the answers. "The receiver" is always the receiver of
// the request.
const (
	Transfer    Kind = iota + 1 // hands the partition and its buckets to the receiver
	Claim                       // the sender wants to own a partition without an owner
	Query                       // a former owner asks whether the receiver is now the owner
	Accepted                    // answers Transfer: the receiver owns the partition
	Rejected                    // answers Transfer: refused, and no repetition can make the receiver the owner
	Forgotten                   // answers Transfer: the receiver can't know whether it accepted the transfer earlier
	Consent                     // answers Claim: granted; comes with the receiver's copy of the buckets
	OwnedHere                   // answers Claim and Query: the receiver is the owner
	SendingHere                 // answers Claim: the receiver was the owner, and its transfer is in flight
	Outbid                      // answers Claim: the receiver has seen a later version
	OtherView                   // answers Claim: the receiver has a different view
)

// Message is a request or an answer about one partition, addressed to one incarnation (one run of a
// replica's process). A restarted replica ignores messages to its predecessor.
type Message struct {
	Kind    Kind
	From    replica.Incarnation
	To      replica.Incarnation
	Version Version // the version of the request, which the answer repeats
	// Latest is set in answers. It is the latest version that the answering replica has seen.
	Latest Version
	// View is set in a Claim. It is the hash of the sender's view.
	View uint64
}
