package ring

import (
	"errors"
	"fmt"
	"slices"
)

// MaxMembers is the largest number of members in a table. With more members a table would take too
// long to build, and the shares would be too uneven: 500 members own 2 partitions on average.
const MaxMembers = 500

// ErrMembers is wrapped by every error from [Builder.Build]. Retrying with the same names fails again.
var ErrMembers = errors.New("ring: no table for these members")

// member is the name of a member, as a type that package consistent accepts.
type member string

// String implements consistent.Member.
func (m member) String() string { return string(m) }

// without returns the members that aren't in others. others must be sorted.
func without(members, others []string) []string {
	return slices.DeleteFunc(slices.Clone(members), func(m string) bool {
		_, found := slices.BinarySearch(others, m)
		return found
	})
}

// sortedMembers validates the names and returns them sorted, in a new slice.
func sortedMembers(names []string) ([]string, error) {
	if n := len(names); n == 0 || n > MaxMembers {
		return nil, fmt.Errorf("%w: got %d, want 1 to %d", ErrMembers, n, MaxMembers)
	}
	names = slices.Sorted(slices.Values(names))
	for i, name := range names {
		if name == "" {
			return nil, fmt.Errorf("%w: empty name", ErrMembers)
		}
		if i > 0 && name == names[i-1] {
			return nil, fmt.Errorf("%w: %q twice", ErrMembers, name)
		}
	}
	return names, nil
}
