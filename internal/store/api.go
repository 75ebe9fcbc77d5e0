package store

import (
	"time"

	"github.com/shoal-dev/shoal/internal/limit"
)

// Digest stands for a key under a rule. A Digest is a keyed hash, so strangers can't aim keys
// at one owner. The upper half of Lo is a tag that is equal for all keys of a rule.
type Digest struct{ Hi, Lo uint64 }

// Op is the operation of a request on the buckets of a key.
type Op uint8

// The operations. The numbers are part of the protocol between replicas.
const (
	Take    Op = iota // charge the tokens if every limit has them
	Peek              // decide like Take, and charge nothing
	Settle            // change the charge of the Receipt to Tokens; the buckets may then have a debt
	Block             // deny every request for the time BlockFor
	Reset             // make every bucket of the key full, and end a block
	Inspect           // change nothing, and answer with a Usage; see Inspection
)

// IsReadOnly reports whether the operation never changes a bucket.
func (op Op) IsReadOnly() bool { return op == Peek || op == Inspect }

// Request is one question to the owner of a key.
type Request struct {
	Rule     *limit.Rule
	Digest   Digest
	Tokens   int64 // at least 0
	Op       Op
	AtMost   bool          // Take only: charge as many tokens as every limit has, but at least 1
	MaxWait  time.Duration // Take only: charge also tokens that come back within this time
	BlockFor time.Duration // Block only; 0 ends the block
	Receipt  limit.Receipt // Settle only; the zero Receipt has no charge
}

// GivesBack reports whether the request can end a denial.
func (r *Request) GivesBack() bool {
	return r.Op == Reset || r.Op == Block && r.BlockFor == 0 || r.Op == Settle && r.Tokens < r.Receipt.Tokens
}

// Reason says why a request is denied.
type Reason uint8

// The reasons, with the numbers of bucket.Reason. They are part of the protocol between replicas.
const (
	NotDenied Reason = iota
	ByLimit
	ByPenalty
	ByBlock
	BySharedBucket
	ByPolicy // never from a Store
)

// Verdict is the answer to a Request. Settle and Reset are always allowed.
type Verdict struct {
	Allowed    bool
	Degraded   bool   // decided without the owner
	BySlack    bool   // admitted by an allowance of the asker; never from a Store
	Reason     Reason // of a denial
	Limit      uint8  // the place in Rule.Parts of the limit that denied, or is nearest to denying
	Remaining  int64
	RetryAfter time.Duration
	ResetAfter time.Duration
	Delay      time.Duration // how long an allowed request waits for its turn
	Charged    int64         // tokens; negative after a refund
	// Late is the time of the decision minus the argument now; see shard.advance. It is not
	// sent to other replicas.
	Late time.Duration
}
