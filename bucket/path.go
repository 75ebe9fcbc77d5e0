package bucket

// Path says who made a decision. Later releases may add paths.
type Path uint8

// The paths of a decision.
const (
	// PathNone means that no replica decided a request, as after Limiter.Settle or Limiter.Adjust.
	PathNone Path = iota
	// PathLocal means that this replica decided, as the owner of the key or because an override
	// blocks the key.
	PathLocal
	// PathCached means that this replica repeated a recent denial by the owner.
	PathCached
	// PathForwarded means that another replica decided, as the owner of the key.
	PathForwarded
	// PathStandby means that the standby decided from its copy, because the owner was silent.
	PathStandby
	// PathPolicy means that the rule's failure policy or a remembered denial decided, because
	// neither the owner nor the standby answered in time.
	PathPolicy
	// PathOff means that the rule is off, so every request passes.
	PathOff
	// PathSlack means that this replica admitted the request from its part of the rule's slack. The
	// owner is told afterwards.
	PathSlack
	// PathExempt means that an override or an exception has turned the rule off for this key only.
	PathExempt
)

var paths = enum[Path]{"path", []string{
	PathNone: "none", PathLocal: "local", PathCached: "cached", PathForwarded: "forwarded",
	PathStandby: "standby", PathPolicy: "policy", PathOff: "off", PathSlack: "slack", PathExempt: "exempt",
}}

// String returns the name that metrics and traces use, such as "local".
func (p Path) String() string { return paths.string(p) }

// MarshalText implements encoding.TextMarshaler. The text is that of String.
func (p Path) MarshalText() ([]byte, error) { return paths.marshal(p) }

// UnmarshalText implements encoding.TextUnmarshaler. It accepts the texts of String.
func (p *Path) UnmarshalText(text []byte) error { return paths.unmarshal(text, p) }
