//go:build programs

package sidecar

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

const nodePage = "nodejs.md"

// nodeRun runs a command in a directory, and returns its output.
func nodeRun(t *testing.T, dir string, env []string, args ...string) string {
	t.Helper()
	command := exec.Command(args[0], args[1:]...)
	command.Dir, command.Env = dir, append(os.Environ(), env...)
	return program.Must(t, command)
}

// nodeInstall installs the packages of testdata/nodejs in a project.
func nodeInstall(t *testing.T, dir string, flags ...string) {
	t.Helper()
	must(t, os.CopyFS(dir, os.DirFS("testdata/nodejs")))
	nodeRun(t, dir, nil, append([]string{"npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline"}, flags...)...)
}

// nodeUseExpress lets "express" stand for one of the installed versions, such as "express4".
func nodeUseExpress(t *testing.T, dir, version string) {
	t.Helper()
	link := filepath.Join(dir, "node_modules/express")
	must(t, os.RemoveAll(link))
	must(t, os.Symlink(version, link))
}

func nodePackageDir(t *testing.T) string {
	t.Helper()
	dir, err := filepath.Abs(filepath.Join(root, "clients/node"))
	must(t, err)
	return dir
}

// The package's own tests include the sweeps of aborts and hang-ups.
func TestNodePackage(t *testing.T) {
	t.Parallel()
	dir := nodePackageDir(t)
	s := startSidecars(t, 1, read(t, filepath.Join(dir, "test/rules.yaml")))[0]
	files, err := filepath.Glob(filepath.Join(dir, "test/*.test.mjs"))
	must(t, err)
	for _, file := range append(files, filepath.Join(dir, "test/fixtures.mjs")) {
		read(t, file) // or Go would cache the result through a change
	}
	// The files mostly wait, so they run together on any number of cores.
	nodeRun(t, dir, s.env(), append([]string{"node", "--test", "--test-concurrency=8", "--test-reporter=spec"}, files...)...)
}

// A new project installs the packed file, and runs every example of the manual.
func TestNodeManual(t *testing.T) {
	t.Parallel()
	// No token comes back during the test, so the stories can count exactly.
	rules := strings.ReplaceAll(snippet(t, nodePage, "yaml", 0), "/minute", "/day fixed")
	env := append(startSidecars(t, 1, rules)[0].env(), "STOPPED_URL=http://"+program.FreeAddress(t))
	dir := t.TempDir()
	nodeInstall(t, dir)
	install := strings.Replace(snippet(t, nodePage, "sh", 0), "path/to/shoal/clients/node", nodePackageDir(t), 1)
	nodeRun(t, dir, []string{"npm_config_offline=true", "npm_config_audit=false", "npm_config_ignore_scripts=true"}, "sh", "-ec", install)

	block := func(i int) string { return snippet(t, nodePage, "js", i) }
	story := func(name string) string { return read(t, "testdata/nodejs/"+name) }
	first, express, fastify, fake := block(0), block(1), block(2), block(7)
	if n := strings.Count(readPage(t, nodePage), "```js\n"); n != 8 {
		t.Fatalf("%s has %d examples, want the 8 that this test runs", nodePage, n)
	}
	for _, tt := range []struct{ name, express, code string }{
		{"Express 4", "express4", first + express + story("web.mjs")},
		{"Express 5", "express5", first + express + story("web.mjs")},
		{"Fastify", "express5", first + fastify + story("web.mjs")},
		{"jobs", "express5", first + block(3) + block(4) + block(5) + block(6) + story("jobs.mjs")},
		{"the fake", "express5", fake},
	} {
		t.Run(tt.name, func(t *testing.T) {
			nodeUseExpress(t, dir, tt.express)
			nodeRun(t, dir, env, "node", write(t, dir, "main.mjs", tt.code))
		})
	}
	t.Run("TypeScript and require", func(t *testing.T) {
		const openExport = `declare function openExport(): import("node:stream").Readable;`
		write(t, dir, "with-express.mts", first+express+openExport)
		write(t, dir, "with-fastify.mts", first+fastify+openExport)
		write(t, dir, "with-fake.mts", fake)
		nodeRun(t, dir, nil, "node_modules/.bin/tsc")
		if got := nodeRun(t, dir, env, "node", "compiled/required.cjs"); got != "shared" {
			t.Errorf("required.cjs printed %q, want %q", got, "shared")
		}
	})
	t.Run("Jest", func(t *testing.T) {
		output := nodeRun(t, dir, env, "sh", "-c", "node_modules/.bin/jest --detectOpenHandles 2>&1")
		if strings.Contains(output, "open handle") {
			t.Errorf("Jest printed:\n%s\nwant no open handle", output)
		}
	})
}
