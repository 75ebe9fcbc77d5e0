//go:build programs

package main

import (
	"os"
	"path/filepath"
	"testing"
)

// It needs npm, and a Python with pip and the client's build backend.
func TestClientsGetTheVersion(t *testing.T) {
	t.Setenv("PIP_NO_INDEX", "1")
	t.Setenv("PIP_NO_BUILD_ISOLATION", "0") // pip reads this as the value of "build isolation"
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	top := t.TempDir()
	for _, dir := range []string{pythonClient, nodeClient} {
		must(os.MkdirAll(filepath.Join(top, "clients"), 0o755))
		_, err := output(".", nil, "cp", "-R", filepath.Join("../..", dir), filepath.Join(top, dir))
		must(err)
	}
	_, err := output(top, nil, "sh", "-ec", "git init; git config user.name Test; git config user.email test@example.com; git add .; git commit -m Test")
	must(err)

	r, err := newRelease(top, t.TempDir(), "v7.8.9-rc.1")
	must(err)
	must(r.setClientVersions())
	must(r.packClients())
	for _, name := range []string{"shoal_ratelimit-7.8.9rc1-py3-none-any.whl", "shoal-ratelimit-7.8.9-rc.1.tgz"} {
		_, err := os.Stat(filepath.Join(top, "dist", name))
		must(err)
	}
	if changes, err := output(r.cloneDir, nil, "git", "status", "--porcelain"); changes != "" || err != nil {
		t.Errorf("git status = %q, %v, want all changes in the commit", changes, err)
	}
}
