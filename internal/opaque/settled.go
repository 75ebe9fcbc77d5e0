package opaque

// Settled is what a limiter remembers of a charge that was settled. The zero Settled stands for no
// charge.
type Settled struct {
	serial      uint64
	tokens      int64  // what the latest settlement left charged
	settlements uint32 // ReceiptData.Settlements of the charge's latest receipt, the only unused one
}

// Record records that the receipt r is settled for the given tokens. If s holds another charge, that
// charge is forgotten.
//
// A receipt that was used before may only raise the charge. It must not lower the charge, or a deferred
// Refund would undo a Settle. It must be able to raise the charge, because a streaming handler may
// settle its running total again and again with its first receipt. For a used receipt, Record updates r
// to the latest charge, so that only the difference is charged. If tokens doesn't exceed that charge,
// ok is false, and nothing is recorded.
func (s *Settled) Record(r *ReceiptData, tokens int64) (ok bool) {
	if s.HasUsed(r) {
		if tokens <= s.tokens {
			return false
		}
		r.Tokens, r.Settlements = s.tokens, s.settlements
	}
	*s = Settled{r.Serial, tokens, r.Settlements + 1}
	return true
}

// HasUsed reports whether s shows that r was settled before.
func (s *Settled) HasUsed(r *ReceiptData) bool {
	return s.serial == r.Serial && s.settlements > r.Settlements
}
