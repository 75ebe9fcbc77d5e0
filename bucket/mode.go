package bucket

import (
	"errors"
	"fmt"
)

// Mode says whether a rule is enforced. The zero value is Enforce.
type Mode uint8

const (
	// Enforce denies the requests that exceed a limit.
	Enforce Mode = iota
	// Shadow counts like Enforce, but allows every request. Decision.WouldDeny marks the requests
	// over a limit.
	Shadow
	// Off allows every request and counts nothing.
	Off
)

var modes = enum[Mode]{"mode", []string{Enforce: "enforce", Shadow: "shadow", Off: "off"}}

// WithMode sets the first mode. The default is Enforce.
func WithMode(m Mode) RuleOption {
	return func(r *Rule) error {
		r.mode.Store(uint32(m))
		return modes.check(m)
	}
}

// Mode returns the current mode.
func (r *Rule) Mode() Mode {
	if r.mode == nil {
		return Enforce
	}
	return Mode(r.mode.Load())
}

// SetMode changes the mode on this replica. The rule can be in use meanwhile. SetMode returns an
// error for an unknown mode, and for the zero Rule.
func (r *Rule) SetMode(m Mode) error {
	if r.mode == nil {
		return errors.New("bucket: the rule is empty; make a rule with NewRule")
	}
	if err := modes.check(m); err != nil {
		return fmt.Errorf("bucket: rule %q: %w", r.name, err)
	}
	r.mode.Store(uint32(m))
	return nil
}

// String returns the mode in lower case.
func (m Mode) String() string { return modes.string(m) }

// MarshalText implements encoding.TextMarshaler, by String.
func (m Mode) MarshalText() ([]byte, error) { return modes.marshal(m) }

// UnmarshalText implements encoding.TextUnmarshaler, for "enforce", "shadow" and "off".
func (m *Mode) UnmarshalText(text []byte) error { return modes.unmarshal(text, m) }

// Set is UnmarshalText for package flag.
func (m *Mode) Set(s string) error { return m.UnmarshalText([]byte(s)) }
