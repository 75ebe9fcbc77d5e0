package bucket

import (
	"encoding/binary"

	"github.com/dchest/siphash"
)

// ruleKey is the key for digests under a rule.
type ruleKey struct{ secret, derived [16]byte }

// DigestKey derives the key for digests under this rule from a secret: the SipHash-2-4 of the
// rule's name with 128 bits (Aumasson and Bernstein 2012). The Rule remembers the key for the
// last secret. The caller must not change the result. For package cluster only.
func (r *Rule) DigestKey(secret *[16]byte) *[16]byte {
	known := r.shared.key.Load()
	if known != nil && known.secret == *secret {
		return &known.derived
	}
	k := ruleKey{secret: *secret}
	hi, lo := siphash.Hash128(binary.LittleEndian.Uint64(secret[:8]), binary.LittleEndian.Uint64(secret[8:]), []byte(r.name))
	binary.LittleEndian.PutUint64(k.derived[:8], hi)
	binary.LittleEndian.PutUint64(k.derived[8:], lo)
	r.shared.key.Store(&k)
	return &k.derived
}
