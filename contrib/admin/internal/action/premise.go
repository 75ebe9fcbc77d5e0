package action

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/shoal-dev/shoal/contrib/admin/internal/find"
)

// This file makes sure that a Confirm does what its question said. Ann is asked "from 1,000 to 2,000",
// and Bob meanwhile raises the customer to 9,000. Ann's Confirm would now lower the limit, so she is
// asked again.
//
// The question's form carries what the question has assumed. The Confirm may reach a replica of another
// release, which refuses unknown fields. So the assumptions use fields that the action doesn't need
// otherwise: IDField and blockedForField.

// blockedForField has the time that was left of the key's block when a reset or an unblock was proposed.
const blockedForField = "until"

// A premise is the state on which a question rests.
type premise struct {
	// fingerprint identifies the limits and overrides that the action replaces or ends. It is "" if they
	// don't matter, or the action uses IDField itself.
	fingerprint string
	// endsBlock reports whether the action ends a ban, and blockedFor is the time left of the longest
	// block. That time shrinks while the operator reads, so it can't be a part of the fingerprint.
	endsBlock  bool
	blockedFor time.Duration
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
	if p.premise.endsBlock {
		form.Set(blockedForField, p.premise.blockedFor.String())
	}
}

const (
	errNewBlock = find.ConflictError("the key was blocked after you were asked")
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
	if asked := form.Get(IDField); asked != "" && p.premise.fingerprint != "" && asked != p.premise.fingerprint {
		return errChanged
	}
	return nil
}

// MustAskAgain reports whether an error comes from CheckPremise.
func MustAskAgain(err error) bool { return errors.Is(err, errNewBlock) || errors.Is(err, errChanged) }
