package ring

import "slices"

// New builds the table of members without zones.
func New(names []string) (*Table, error) { return new(Builder).Build(names, nil) }

// Members returns the sorted names in a new slice.
func (t *Table) Members() []string { return slices.Clone(t.members) }
