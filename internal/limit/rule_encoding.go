package limit

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/shoal-dev/shoal/internal/wire"
)

// MaxRuleBytes bounds the length of Rule.Encoded. After the version, each part has an ID, four
// large numbers, six single bytes and a zone.
const MaxRuleBytes = 1 + MaxParts*(8+4*binary.MaxVarintLen64+6+maxZoneLen)

// encodeOrDecode writes p to c in the format of Rule.Encoded, or reads it if c.Reading is set.
func (p *Part) encodeOrDecode(c *wire.Codec, isPenalty *bool) {
	wire.Fixed(c, &p.ID)
	wire.Number(c, &p.Spec.Kind)
	wire.Flag(c, isPenalty)
	wire.Number(c, &p.Spec.Count)
	wire.Number(c, &p.Spec.Per)
	wire.Number(c, &p.Spec.Burst)
	wire.Number(c, &p.Reserved)
	wire.Flag(c, &p.Spec.Aligned)
	wire.Flag(c, &p.Spec.Calendar)
	wire.Number(c, &p.Spec.FirstDay)
	wire.Bytes(c, &p.Spec.Zone)
}

var errMalformed = errors.New("limit: malformed rule")

// DecodeRule parses Rule.Encoded. It returns an error unless b is the canonical encoding of a rule
// that NewRule accepts.
func DecodeRule(b []byte) (*Rule, error) {
	var parts []Part
	penalties := 0
	c := wire.Codec{B: b, Reading: true}
	wire.Header(&c)
	if c.Err != nil {
		return nil, fmt.Errorf("%w: %w", errMalformed, c.Err)
	}
	for len(c.B) > 0 && len(parts) < MaxParts {
		var p Part
		var isPenalty bool
		p.encodeOrDecode(&c, &isPenalty)
		if isPenalty {
			penalties++
		}
		parts = append(parts, p)
	}
	r, err := NewRule(parts, penalties)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errMalformed, err)
	}
	if r.Encoded != string(b) { // too few or too many bytes, an unknown flag, or a limit after a penalty
		return nil, errMalformed
	}
	return r, nil
}
