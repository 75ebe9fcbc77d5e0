//go:build programs && nightly

package sidecar

import (
	"os"
	"path/filepath"
	"testing"
)

// Next.js is large, and needs a build.
func TestRoutesInNextJS(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS("testdata/nextjs")))
	write(t, dir, "common.mjs", read(t, "testdata/nodejs/routes/common.mjs"))
	nodeRun(t, dir, nil, "npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline")
	must(t, os.CopyFS(filepath.Join(dir, "node_modules/shoal-ratelimit"), os.DirFS(nodePackageDir(t))))
	const next, offline = "node_modules/.bin/next", "NEXT_TELEMETRY_DISABLED=1"
	nodeRun(t, dir, []string{offline}, next, "build")
	start := func(t *testing.T, env []string) string {
		return nodeServe(t, dir, append(env, offline), next, "start", "--hostname", "127.0.0.1")
	}
	testRoutes(t, []routeApp{{name: "Next.js", start: start, dropsWaiters: true}})
}
