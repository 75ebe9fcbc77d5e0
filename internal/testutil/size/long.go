//go:build long && !nightly

package size

const hasLongTag, hasNightlyTag = true, false
