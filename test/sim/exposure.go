package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/promise"
)

// This file says which calls a single fault touches: those whose requester it hits, or the owner or the
// standby of their key.

// trial is the check of one key.
type trial struct {
	*history
	*key
	exposures  []*exposure
	charges    []*charge
	violations []Violation
}

// exposure is an outage, as one key meets it.
type exposure struct {
	*outage
	hitsAHolder bool // a planned owner or standby
	losesCopies bool // no running replica may have the buckets any more
}

func (h *history) newTrial(k *key) *trial {
	t := &trial{history: h, key: k}
	for _, o := range h.outages {
		t.exposures = append(t.exposures, &exposure{o, t.hitsAHolder(o), t.losesCopies(o)})
	}
	return t
}

func (t *trial) hitsAHolder(o *outage) bool {
	during := span{o.from - t.setup.stretch(movePeriod), o.to} // the key may still be moving
	holders := t.holders(t.key, func(v *view) bool {
		// A replica that is cut off takes itself for the owner of every key.
		return v.overlaps(during) && (!o.hits(v.seenBy) || v.from < o.from)
	})
	return t.workload.isAnyKey || slices.ContainsFunc(holders, o.hits)
}

// losesCopies reports whether an outage may end both the owner and the standby.
func (t *trial) losesCopies(o *outage) bool {
	if !o.crashes() || len(o.Nodes) == 1 {
		return o.situation == promise.CopiesLost
	}
	before := span{o.from - t.setup.stretch(movePeriod), o.from}
	holders := t.holders(t.key, func(v *view) bool { return v.overlaps(before) })
	return len(filter(holders, o.hits)) > 1
}

func (x *exposure) touches(c *call) bool {
	return (x.degrades() || x.isLink()) && (x.hitsAHolder || x.hitsProcess(c.requester))
}

// hidesCounts reports whether an owner may lack earlier charges during the exposure.
func (x *exposure) hidesCounts() bool { return x.splits() || x.losesCopies }

// touching returns the exposures that touch a call, in some time.
func (t *trial) touching(c *call, during span) []*exposure {
	return filter(t.exposures, func(x *exposure) bool { return x.overlaps(during) && x.touches(c) })
}

func (t *trial) isTouched(c *call, during span) bool { return len(t.touching(c, during)) > 0 }

// mayDegrade reports whether the owner may have been out of reach for a call.
func (t *trial) mayDegrade(c *call) bool {
	// Slots and the reports of slack take no detour around a broken link.
	needsLink := t.isSlot() || t.rule.Slack() > 0 && c.method == settleMethod
	keepsOwnerAway := func(x *exposure) bool { return x.degrades() || needsLink }
	return c.isAtLeaver() || slices.ContainsFunc(t.touching(c, c.span), keepsOwnerAway)
}

// mayStartFromZero reports whether the owner that decides a call may lack the key's count.
func (t *trial) mayStartFromZero(c *call) bool {
	return slices.ContainsFunc(t.touching(c, c.span), (*exposure).hidesCounts)
}

// after returns the time at which a message about a call has arrived, if it is sent at the given
// time and usually takes so long.
func (t *trial) after(c *call, sent, usually time.Duration) time.Duration {
	for _, x := range t.exposures {
		if x.touches(c) && x.overlaps(span{sent, sent + usually}) {
			sent = x.to
		}
	}
	return sent + usually
}

// savedBy returns the time up to which snapshots have the key's charges when its copies are lost.
func (t *trial) savedBy(x *exposure) time.Duration {
	losesDisk := x.crashes() && t.setup.Disks == "own"
	switch {
	case t.setup.Disks == "", losesDisk, !t.isSaved():
		return 0
	case x.is(closeAll):
		return x.from
	}
	return x.from - promise.MaxSaveDelay
}

// describe names the outages that have touched a call or the key before it.
func (t *trial) describe(c *call) string {
	if touching := t.touching(c, span{0, c.to}); len(touching) > 0 {
		return fmt.Sprint("touched by ", touching)
	}
	return "no fault has touched the key"
}
