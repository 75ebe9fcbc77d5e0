package action

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/contrib/admin/internal/find"
)

// This file makes sure that a Confirm does what its question said. Ann is asked "from 1,000 to 2,000",
// and Bob meanwhile raises the customer to 9,000. Ann's Confirm would now lower the limit, so she is
// asked again.
//
// The question's form carries the state that the question has assumed, in two fields: IDField has a
// fingerprint or the usage of a quota, and blockedForField ("until") has the time left of a block. The actions
// that store a premise in these fields have no other use for them. The names are part of the format that
// replicas exchange: the Confirm may reach a replica of another release, which refuses unknown fields.

// blockedForField is the field in which the question of a reset or an unblock carries the time that was left
// of the key's block, as a duration such as "59m30s". In other actions, "until" is the end of an override.
const blockedForField = "until"

// A premise is the state that a question has shown to the operator, and that must still hold at the Confirm.
type premise struct {
	// fingerprint identifies the limits and overrides that the action replaces or ends. It is "" if the
	// action doesn't depend on them, or needs IDField for the ID of an override.
	fingerprint string
	// endsBlock reports whether the action would end a ban from Node.Block, and blockedFor is the time left
	// of the key's longest block. That time shrinks while the operator reads, so it can't be a part of the
	// fingerprint. If it has grown by the Confirm, the key was blocked again after the question.
	endsBlock  bool
	blockedFor time.Duration
	// lowersQuota reports whether the action gives back tokens of a calendar quota, and quotaUsed is the usage
	// of that quota. Requests raise the usage while the operator reads. If it has fallen by the Confirm, a
	// colleague has probably made the same refund already.
	lowersQuota bool
	quotaUsed   int64
}

// premiseOfRefund returns the premise of an action that lowers the given usage.
func premiseOfRefund(usage bucket.Usage) (p premise) {
	for _, l := range usage.Limits {
		if l.Limit.Calendar {
			p.lowersQuota = true
			p.quotaUsed += l.Used
		}
	}
	return p
}

// fingerprintOf returns a short digest of facts, whatever their order.
func fingerprintOf(facts []string) string {
	sum := sha256.Sum256([]byte(strings.Join(slices.Sorted(slices.Values(facts)), "\n")))
	return fmt.Sprintf("%x", sum[:8])
}

// AddPremise records in the form of a question what the proposal assumes, for CheckPremise.
func (p Proposal) AddPremise(form url.Values) {
	if p.premise.fingerprint != "" {
		form.Set(IDField, p.premise.fingerprint)
	}
	if p.premise.lowersQuota {
		form.Set(IDField, strconv.FormatInt(p.premise.quotaUsed, 10))
	}
	if p.premise.endsBlock {
		form.Set(blockedForField, p.premise.blockedFor.String())
	}
}

const (
	errNewBlock = find.ConflictError("the key was blocked after you were asked")
	errRefunded = find.ConflictError("the key got tokens back after you were asked")
	errChanged  = find.ConflictError("the rule or its overrides were changed after you were asked")
)

// CheckPremise returns an error if a form confirms a question that has assumed another state than p. A
// script's form answers no question, and always passes.
func (p Proposal) CheckPremise(form url.Values) error {
	if !form.Has(ConfirmedField) {
		return nil
	}
	named, _ := time.ParseDuration(form.Get(blockedForField)) // 0 if the field is missing
	if p.premise.endsBlock && p.premise.blockedFor > named+time.Second {
		return errNewBlock
	}
	usedBefore, _ := strconv.ParseInt(form.Get(IDField), 10, 64) // 0 if the field is missing
	if p.premise.lowersQuota && p.premise.quotaUsed < usedBefore {
		return errRefunded
	}
	if asked := form.Get(IDField); asked != "" && p.premise.fingerprint != "" && asked != p.premise.fingerprint {
		return errChanged
	}
	return nil
}

// MustAskAgain reports whether an error comes from CheckPremise.
func MustAskAgain(err error) bool {
	return errors.Is(err, errNewBlock) || errors.Is(err, errRefunded) || errors.Is(err, errChanged)
}
