package main

import (
	"runtime/debug"
	"strings"
)

// releaseVersion is set by the linker; see .goreleaser.yaml.
var releaseVersion string

// version returns a version such as "0.1.0", or "(devel)" if the build has none.
func version() string {
	if releaseVersion != "" {
		return releaseVersion
	}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "(devel)"
	}
	return strings.TrimPrefix(info.Main.Version, "v")
}
