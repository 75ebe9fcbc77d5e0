package opaque

// Settled is what a limiter remembers of a charge that was settled. The zero Settled stands for no
// charge.
type Settled struct {
	serial      uint64
	tokens      int64  // what the latest settlement left charged
	settlements uint32 // ReceiptData.Settlements of the only receipt that is unused
}

// Record records that the receipt r is settled for the given tokens. It replaces what s knows of
// another charge.
//
// A receipt that was used before may only raise the charge. A deferred Refund must not undo a
// Settle, but a stream that settles its running total with its first receipt must pay in full. For
// such a receipt, Record updates r to the latest charge, so that only the difference is charged. If
// tokens doesn't exceed that charge, ok is false, and nothing is recorded.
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
