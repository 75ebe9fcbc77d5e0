package bucket

// Reason says why a request was denied.
type Reason uint8

// The reasons for a denial.
const (
	// NotDenied is the Reason of a request within its limits.
	NotDenied Reason = iota
	// ByLimit means that the key lacks the tokens, or the slot, under Decision.Limit.
	ByLimit
	// ByPenalty means that the key was denied too often. Decision.Limit is the penalty.
	ByPenalty
	// ByBlock means that the key is blocked for Decision.RetryAfter, whatever tokens it has.
	ByBlock
	// BySharedBucket means that the memory is full, and the bucket that the key shares with other
	// new keys lacks the tokens. The key itself may have used none. It is also the reason if the
	// memory has no room for a key's SlidingLog to grow beyond 16 tokens.
	BySharedBucket
	// ByPolicy means that no replica that knows the key answered, and the FailurePolicy denied the
	// request.
	ByPolicy
)

var reasons = enum[Reason]{"reason", []string{
	NotDenied: "none", ByLimit: "limit", ByPenalty: "penalty", ByBlock: "block", BySharedBucket: "shared bucket", ByPolicy: "failure policy",
}}

// String returns the reason in lower case, such as "limit" or "shared bucket".
func (r Reason) String() string { return reasons.string(r) }

// MarshalText implements encoding.TextMarshaler. The text is the same as that of String.
func (r Reason) MarshalText() ([]byte, error) { return reasons.marshal(r) }

// UnmarshalText implements encoding.TextUnmarshaler. It accepts the texts that String returns.
func (r *Reason) UnmarshalText(text []byte) error { return reasons.unmarshal(text, r) }
