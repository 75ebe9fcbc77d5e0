//go:build programs && nightly

package sidecar

import "testing"

// Next.js is large, and needs a build.
func TestRoutesInNextJS(t *testing.T) {
	t.Parallel()
	dir := nodeProject(t, "testdata/nextjs")
	write(t, dir, "common.mjs", read(t, "testdata/nodejs/routes/common.mjs"))
	const next, offline = "node_modules/.bin/next", "NEXT_TELEMETRY_DISABLED=1"
	nodeRun(t, dir, []string{offline}, next, "build")
	start := func(t *testing.T, env []string) string {
		return nodeServe(t, dir, append(env, offline), next, "start", "--hostname", "127.0.0.1")
	}
	testRoutes(t, []routeApp{{name: "Next.js", start: start, dropsWaiters: true}})
}
