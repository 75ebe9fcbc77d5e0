// Package size keeps slow tests out of the quick run:
//
//	go test work                      the quick tests
//	go test -tags long work           also the long ones, as in .ci/run
//	go test -tags long,nightly work   also the largest ones, as in .ci/nightly
//
// A test that is selected with -run needs no tag.
package size

import (
	"flag"
	"testing"
)

// Long marks a test that takes more than about half a second.
func Long(t *testing.T) {
	t.Helper()
	if !hasLongTag && !isSelected() {
		t.Skip("a long test; use -tags long, or select it with -run")
	}
}

// Nightly marks a test that is too large to run for every change.
func Nightly(t *testing.T) {
	t.Helper()
	if !hasNightlyTag && !isSelected() {
		t.Skip("a nightly test; use -tags long,nightly, or select it with -run")
	}
}

// Of returns the size of a test for this run, such as its number of keys.
func Of[T any](quick, long, nightly T) T {
	switch {
	case hasNightlyTag:
		return nightly
	case hasLongTag:
		return long
	}
	return quick
}

func isSelected() bool { return flag.Lookup("test.run").Value.String() != "" }
