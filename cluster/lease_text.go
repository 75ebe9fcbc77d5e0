package cluster

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// A Lease names a slot from [Node.AcquireLease]. It is a short, opaque text that doesn't contain the
// key. Store it or send it to another process as it is.
type Lease string

// ErrBadLease is returned for a Lease that is damaged, or was issued for another rule or key.
var ErrBadLease = errors.New("cluster: the lease is damaged, or belongs to another rule or key")

// leaseTerms is the content of a Lease. The text is the base64 of the number, the ttl in
// nanoseconds and a checksum, of 8 bytes each. During a deploy, a newer version of Shoal renews the
// leases that an older version has issued, so this layout must stay readable.
type leaseTerms struct {
	number uint64 // random, or freeLease
	ttl    time.Duration
}

// freeLease is the number of a lease whose request has passed without a slot, as in Off mode.
const freeLease = 0

const leaseSize = 24

// text returns the Lease for a key. The checksum covers the rule's name and the key, but not the
// key's digest. A standalone replica may have another DigestKey after a restart, and must still
// accept renewals.
func (t leaseTerms) text(rule *bucket.Rule, key string) Lease {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, 128), t.number)
	b = binary.BigEndian.AppendUint64(b, uint64(t.ttl))
	covered := binary.AppendUvarint(b, uint64(len(rule.Name())))
	checksum := sha256.Sum256(append(append(covered, rule.Name()...), key...))
	return Lease(base64.RawURLEncoding.EncodeToString(append(b, checksum[:8]...)))
}

// parseLease reverses text. ok is false unless the lease is intact, and was issued for the rule and
// the key.
func parseLease(lease Lease, rule *bucket.Rule, key string) (t leaseTerms, ok bool) {
	b, err := base64.RawURLEncoding.DecodeString(string(lease))
	if err != nil || len(b) != leaseSize {
		return t, false
	}
	t = leaseTerms{binary.BigEndian.Uint64(b), time.Duration(binary.BigEndian.Uint64(b[8:]))}
	return t, t.ttl >= MinLeaseTTL && t.ttl <= MaxLeaseTTL && lease == t.text(rule, key)
}
