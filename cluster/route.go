package cluster

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster/internal/idle"
	"github.com/shoal-dev/shoal/cluster/internal/membership"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/transport"
)

// decideAsOwner decides the request at the time now if this replica owns the partition.
func (n *Node) decideAsOwner(r *request, now int64, v *store.Verdict) bool {
	return !n.closed.Load() && !n.ownership.Suspended(now) && n.store.Decide(&r.Request, now, v)
}

// decideAsNewOwner is decideAsOwner for a request that the former owner may have decided. The answers of the
// former owner arrive before the ownership begins.
func (n *Node) decideAsNewOwner(r *request, now int64, v *store.Verdict) bool {
	r.age(now)
	return n.answers.Once(r.id, &r.Request, now, v, func() bool { return n.decideAsOwner(r, now, v) })
}

// firstPause is how long a request waits for an owner while its partition is moving: about as long
// as a transfer takes. Each further pause is twice as long as the last, up to 16 ms.
const firstPause = 2 * time.Millisecond

// askOwner asks the owner, and waits for half of the time that the caller has. Then r.owner still
// waits for the answer. While the partition moves, askOwner follows the partition to its next
// owner, or waits for the end of the transfer.
func (n *Node) askOwner(ctx context.Context, r *request, v *store.Verdict) bool {
	if n.isAlone() {
		return false
	}
	partition := r.Digest.Partition()
	r.owner, r.silent = nil, 0
	r.expire = n.expiry(ctx, r.asked)
	half := r.asked + (r.expire-r.asked)/2
	c := n.exchanges.Get()
	defer n.exchanges.Put(c)
	c.Request, c.ID = r.Request, r.id
	var answered replica.Incarnation
	for now, tries := r.asked, 1; now < half; now, tries = n.now(), tries+1 {
		id := n.ownership.Owner(partition)
		owner := n.member(id)
		if owner == nil {
			r.silent = id
			return false
		}
		if owner.Peer != nil {
			r.age(now)
			c.Request.Receipt.Age = r.Receipt.Age
			err := owner.Peer.AskUntil(c, half, r.expire)
			if r.id = c.ID; err == transport.ErrPending {
				r.owner = c
			}
			if err != nil {
				if r.owner == nil || id != answered {
					r.silent = id
				}
				return false
			}
			if !c.NotOwner {
				*v, r.answered = c.Verdict, c.Answered
				n.denials.Add(&r.Request, v, now, r.answered)
				return true
			}
			n.redirect(partition, c)
			if answered = id; tries == 1 {
				continue
			}
		}
		arrival := n.ownership.Arrival()
		if r.answered = n.now(); n.decideAsNewOwner(r, r.answered, v) { // the partition has arrived at this replica
			return true
		}
		idle.WaitAtMost(context.Background(), arrival, min(firstPause<<min(tries-1, 3), time.Duration(half-n.now())))
	}
	return false
}

// redirect notes the owner that the answer "not the owner" names. If gossip hasn't told this replica
// about that owner yet, the replica that has answered is asked to pass the request on.
func (n *Node) redirect(partition int, c *transport.Exchange) {
	next := replica.Incarnation(c.Owner)
	c.Standby = !c.Standby && next != 0 && n.member(next) == nil
	if !c.Standby {
		n.ownership.Redirect(partition, next)
	}
}

// standbyTries bounds the questions to a standby without a copy. The pauses between them take 6 ms in all.
const standbyTries = 3

// askStandby asks the standby too, and takes the first decision. A replica that answers without a decision
// is asked again: the copy there is changing, or the replica is becoming the owner. The failure policy would
// be worse, because a local share knows no earlier charge.
func (n *Node) askStandby(r *request, v *store.Verdict) bool {
	for tries, pause := 1, firstPause; ; tries, pause = tries+1, 2*pause {
		standby := n.standby(r)
		decided, answered := n.askAsStandby(standby, r, v)
		if !decided && (!answered || r.owner != nil || tries == standbyTries) {
			var ownerAnswered bool
			decided, ownerAnswered = n.askFormerStandbys(standby, r, v)
			answered = answered || ownerAnswered
		}
		if decided || !answered || tries == standbyTries || n.now()+int64(pause) >= r.expire {
			return decided
		}
		time.Sleep(pause)
	}
}

// askFormerStandbys asks all further replicas that may have the copy, and then waits for the owner.
func (n *Node) askFormerStandbys(present replica.Incarnation, r *request, v *store.Verdict) (decided, ownerAnswered bool) {
	asked := []replica.Incarnation{0, present, r.silent}
	for _, view := range n.ownership.RecentViews() {
		if n.now() >= r.expire {
			break
		}
		if id := view.Standby(r.Digest.Partition()); !slices.Contains(asked, id) {
			if decided, _ = n.askAsStandby(id, r, v); decided {
				return true, false
			}
			asked = append(asked, id)
		}
	}
	return n.askAsStandby(0, r, v)
}

// standby returns the standby of a silent owner. If the last known owner isn't silent, the result is this
// owner: after a crash, the former standby decides by its copy until all members have consented to its claim.
func (n *Node) standby(r *request) replica.Incarnation {
	partition := r.Digest.Partition()
	if owner := n.ownership.Owner(partition); owner != r.silent {
		return owner
	}
	return n.ownership.Standby(partition)
}

// askAsStandby sends one message to a replica. If the replica reaches the owner, the owner decides, and the
// id of the request prevents a second charge. Otherwise the replica decides by its copy, and reports the charge
// to the owner later.
//
// If id is this replica, a third replica passes the request on to a silent owner. The copy here decides
// last, because its answer needs no time. If id is 0, only the owner's answer can come.
func (n *Node) askAsStandby(id replica.Incarnation, r *request, v *store.Verdict) (decided, answered bool) {
	if n.isAlone() {
		return false, false
	}
	second := n.member(id)
	isStandby := second != nil && second.Peer == nil
	if partition := r.Digest.Partition(); isStandby && n.ownership.Owner(partition) == r.silent {
		second = n.third(r.silent, partition)
	}
	c := n.exchanges.Get()
	defer n.exchanges.Put(c)
	r.age(n.now())
	c.Request, c.ID, c.Standby = r.Request, r.id, true
	if second != nil && second.Peer != nil && second.Peer.Send(c, r.expire) == nil {
		r.isSentTwice = true
	}
	r.id = c.ID
	first := transport.First(r.owner, c)
	if first == nil && (isStandby || id == 0) {
		first = transport.Last(r.owner)
	}
	r.answered = n.now()
	if r.owner != nil && r.owner.NotOwner {
		n.redirect(r.Digest.Partition(), r.owner)
		r.owner, r.silent, answered = nil, 0, true
	}
	r.age(r.answered)
	byCopy := func() bool { return n.ownership.DecideByCopy(&r.Request, r.id, r.answered, v) }
	switch {
	case first != nil:
		*v = first.Verdict
		n.denials.Add(&r.Request, v, r.asked, r.answered)
	case !isStandby || !n.answers.Once(r.id, &r.Request, r.answered, v, byCopy):
		return false, answered || isStandby || c.NotOwner
	}
	if v.Degraded || r.isSentTwice && first != c {
		n.noteDenial(r, v)
	}
	return true, true
}

// third returns a reachable replica besides this replica and another one, or nil. Different numbers spread
// the requests over all replicas.
func (n *Node) third(other replica.Incarnation, number int) *membership.Member {
	members := n.members.Roster().Members
	for i := range members {
		m := members[(number+i)%len(members)]
		if m.Peer != nil && m.ID != other && m.Reachable() {
			return m
		}
	}
	return nil
}

// noteDenial tells the owner if the caller was denied although another replica may have charged the
// request.
func (n *Node) noteDenial(r *request, v *store.Verdict) {
	if !v.Allowed && r.Op == store.Take && r.id != (transport.ID{}) {
		n.ownership.NoteDenial(&r.Request, r.id, n.now())
	}
}

// denyRetry is the RetryAfter of the policy Deny. After a crash another replica owns the
// partition by then.
const denyRetry = time.Second

// applyPolicy decides by the rule's failure policy. The policy LocalShare divides the limits by
// the number of replicas, and reports what this replica admits.
func (n *Node) applyPolicy(r *request, policy bucket.FailurePolicy, v *store.Verdict) {
	switch policy {
	case bucket.Allow:
		*v = store.Verdict{Allowed: true}
	case bucket.Deny:
		*v = store.Verdict{RetryAfter: denyRetry}
	case bucket.LocalShare:
		n.decideByShare(r.Request, r.answered, v)
		if v.Charged > 0 {
			r.Tokens = v.Charged
			n.ownership.Note(&r.Request, r.id, r.answered)
		}
		if v.RetryAfter == math.MaxInt64 { // too much for a share, but perhaps not for the limit
			v.RetryAfter = denyRetry
		}
	}
	v.Degraded = true
	n.noteDenial(r, v)
}

// decideByShare decides a request by this replica's share of the rule.
func (n *Node) decideByShare(r store.Request, now int64, v *store.Verdict) {
	r.Rule = r.Rule.Share(n.replicas())
	n.shares.DecideCopy(&r, now, v)
}

// isAlone reports whether the node has no connection to other replicas: the node is standalone or
// closed.
func (n *Node) isAlone() bool { return n.members == nil || n.closed.Load() }

// replicas returns the number of replicas, at least 1.
func (n *Node) replicas() int {
	if n.members == nil {
		return 1
	}
	return max(1, len(n.members.Roster().Members))
}

// member returns the member with the id, or nil.
func (n *Node) member(id replica.Incarnation) *membership.Member {
	return n.members.Roster().ByID(id)
}
