package bucket

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/dchest/siphash"

	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/opaque"
)

// compile translates the limits for the owners of keys, and explains all faults.
func (r *Rule) compile() (faults []error) {
	sum := sha256.Sum256([]byte(r.name))
	data := opaque.Rule(r)
	*data = opaque.RuleData[Limit]{Limits: r.limits}
	data.NameHash = [2]uint64{binary.BigEndian.Uint64(sum[:]), binary.BigEndian.Uint64(sum[8:])}
	if r.firstPenalty() == 0 {
		return []error{fmt.Errorf("0 limits; a rule has 1 to %d", MaxLimits)}
	}
	if len(r.limits) > MaxLimits {
		return []error{fmt.Errorf("%d limits; a rule has 1 to %d, penalties included", len(r.limits), MaxLimits)}
	}
	parts := make([]limit.Part, len(r.limits))
	places := map[uint64]uint64{} // by kind
	for i, l := range r.limits {
		if len(l.Name) > maxLimitName || !isPrintable(l.Name) {
			faults = append(faults, fmt.Errorf("limit %d: field Name %q must be printable ASCII of at most %d bytes, for HTTP headers", i+1, shorten(l.Name, maxLimitName), maxLimitName))
		}
		kind := r.kind(i)
		parts[i] = limit.Part{ID: siphash.Hash(kind, places[kind], []byte(l.Name)), Spec: l.spec()}
		if i < r.firstPenalty() {
			parts[i].Kept = kept(parts[i].Spec.Burst, r.kept)
		}
		if l.Name == "" {
			places[kind]++
		}
	}
	compiled, err := limit.NewRule(parts, r.penalties)
	if err != nil {
		return append(faults, r.explain(err)...)
	}
	if _, concurrent := r.Concurrent(); !concurrent {
		data.Compiled = compiled
	}
	return faults
}

// kept returns a percentage of the tokens, rounded down.
func kept(tokens int64, percent int) int64 {
	return tokens/100*int64(percent) + tokens%100*int64(percent)/100
}

// kind returns 0 for a limit with a name, and otherwise a number for limits or penalties with the
// same algorithm. Replicas of different versions share buckets, so the numbers never change.
func (r *Rule) kind(place int) uint64 {
	switch l := &r.limits[place]; {
	case l.Name != "":
		return 0
	case place < r.firstPenalty():
		return 1 + uint64(l.Algorithm)
	default:
		return 257 + uint64(l.Algorithm)
	}
}

// explain translates an error of package limit for users.
func (r *Rule) explain(err error) (faults []error) {
	for i, l := range r.limits {
		for _, fault := range l.faults() {
			faults = append(faults, fmt.Errorf("limit %d: %s", i+1, fault))
		}
		if l.Count == 0 && i >= r.firstPenalty() {
			faults = append(faults, fmt.Errorf("limit %d: field Count is 0; a penalty of 0 would deny every request, so give at least 1", i+1))
		}
		if l.Algorithm == Concurrent && len(r.limits) > 1 {
			faults = append(faults, fmt.Errorf("limit %d: field Algorithm is Concurrent, which stands alone; put the other limits into a second rule", i+1))
		}
		first := slices.IndexFunc(r.limits, func(other Limit) bool { return other.Name == l.Name })
		if l.Name != "" && first < i {
			faults = append(faults, fmt.Errorf("limits %d and %d are both named %q", first+1, i+1, l.Name))
		}
	}
	if len(faults) == 0 {
		return []error{err}
	}
	return faults
}
