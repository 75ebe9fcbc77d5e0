//go:build nightly

package size

const hasLongTag, hasNightlyTag = true, true
