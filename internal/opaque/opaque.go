// Package opaque has the parts of bucket.Rule and bucket.Receipt that Shoal's own packages need and
// that users must not depend on.
//
// Each of the two public types embeds a type of this package without exported fields or methods.
// Embedding also promotes unexported methods, so the functions here can reach the contents, and no
// code outside of Shoal can:
//
//	compiled := opaque.Rule(rule).Compiled
//	tokens := opaque.Receipt(&decision.Receipt).Tokens
package opaque

import (
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/limit"
)

// RuleData is the content of a bucket.Rule. It doesn't change after the rule is made. L is
// bucket.Limit, which this package can't import.
type RuleData[L any] struct {
	Compiled   *limit.Rule // for the owner of a key; nil for a concurrency limit and for the zero Rule
	NameHash   [2]uint64
	Limits     []L   // the limits, then the penalties, in the order of Compiled.Parts
	Memo       *Memo // nil for the zero Rule
	Exceptions any   // belongs to package exception; usually nil
	IsOutgoing bool  // belongs to package killswitch
}

// InRule is embedded in bucket.Rule.
type InRule[L any] struct{ data RuleData[L] }

func (r *InRule[L]) ruleData() *RuleData[L] { return &r.data }

// Rule returns the content of a *bucket.Rule, which must not be nil.
func Rule[L any](rule interface{ ruleData() *RuleData[L] }) *RuleData[L] { return rule.ruleData() }

// ReceiptData is the content of a bucket.Receipt.
type ReceiptData struct {
	Account
	Time     clock.Instant // of the charge
	Tokens   int64
	Degraded bool // the charge was made without the owner
	Free     bool // the request passed, and nothing was charged
	IsTurn   bool // the request waits in a queue, and Time is that of its turn
	Admitted any  // the *bucket.Rule that was in force for the request, or nil
	ID       any  // the transport.ID of a degraded request, if another replica was asked
	Report   any  // the *slack.Report with the charge, if the request was admitted by slack
}

// Account names the buckets that a receipt is about. It lacks the text of the key, which may be a
// secret, and which package fmt would print with each Decision.
type Account struct {
	Issuer    any       // the limiter
	Rule      any       // the *bucket.Rule that the caller gave
	Digest    [2]uint64 // stands for the name of the rule and the key, at the issuer
	Exception any       // the *exception.Exception for the key, which may be nil
}

// InReceipt is embedded in bucket.Receipt.
type InReceipt struct{ data ReceiptData }

func (r *InReceipt) receiptData() *ReceiptData { return &r.data }

// Receipt returns the content of a *bucket.Receipt.
func Receipt(receipt interface{ receiptData() *ReceiptData }) *ReceiptData {
	return receipt.receiptData()
}

// Charge returns the recorded charge as the owner of the key needs it.
func (r *ReceiptData) Charge(now clock.Instant) limit.Receipt {
	if r.Free {
		return limit.Receipt{}
	}
	if r.IsTurn {
		return limit.Receipt{Tokens: r.Tokens, Age: now.Sub(r.Time), IsTurn: true}
	}
	return limit.Receipt{Tokens: r.Tokens, Age: max(0, now.Sub(r.Time))}
}
