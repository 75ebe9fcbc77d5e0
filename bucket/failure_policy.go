package bucket

// FailurePolicy decides a request if neither the owner of the key nor the standby answers in time.
// The zero value is LocalShare.
type FailurePolicy uint8

const (
	// LocalShare divides the limit by the number of replicas. Each replica then decides by its own
	// share, with a capacity of at least 1 token.
	LocalShare FailurePolicy = iota
	// Allow allows every request, unless the replica remembers the key as used up or blocked.
	Allow
	// Deny denies every request.
	Deny
)

var failurePolicies = enum[FailurePolicy]{"failure policy", []string{LocalShare: "local share", Allow: "allow", Deny: "deny"}}

// WithFailurePolicy sets the failure policy. The default is LocalShare.
func WithFailurePolicy(p FailurePolicy) RuleOption {
	return ruleOption(func(r *Rule) error {
		r.policy = p
		return failurePolicies.check(p)
	})
}

// String returns the policy in lower case.
func (p FailurePolicy) String() string { return failurePolicies.string(p) }

// MarshalText implements encoding.TextMarshaler. The text is the same as that of String.
func (p FailurePolicy) MarshalText() ([]byte, error) { return failurePolicies.marshal(p) }

// UnmarshalText implements encoding.TextUnmarshaler. It accepts "local share", "allow" and "deny".
func (p *FailurePolicy) UnmarshalText(text []byte) error { return failurePolicies.unmarshal(text, p) }

// Set implements flag.Value. It is equivalent to UnmarshalText.
func (p *FailurePolicy) Set(s string) error { return p.UnmarshalText([]byte(s)) }
