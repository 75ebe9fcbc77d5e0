package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
)

const (
	pythonClient = "clients/python"
	nodeClient   = "clients/node"
)

// setClientVersions gives the packages for Python and Node.js the new version. That is a commit of its
// own, which goes on the main branch, because pip installs the client from the root module's tag.
func (r *release) setClientVersions() error {
	version := r.version[1:]
	name := filepath.Join(r.cloneDir, pythonClient, "pyproject.toml")
	text, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	line := regexp.MustCompile(`(?m)^version = ".*"$`)
	if !line.Match(text) {
		return fmt.Errorf("%s has no line with the version", name)
	}
	if err := os.WriteFile(name, line.ReplaceAll(text, fmt.Appendf(nil, "version = %q", version)), 0o644); err != nil {
		return err
	}
	if _, err := output(filepath.Join(r.cloneDir, nodeClient), nil, "npm", "version", "--no-git-tag-version", "--allow-same-version", version); err != nil {
		return err
	}
	return r.commit("Give the clients the version "+version, "--allow-empty")
}

// packClients writes the wheel and the file for npm to dist.
func (r *release) packClients() error {
	if err := os.MkdirAll(r.distDir(), 0o755); err != nil {
		return err
	}
	if _, err := output(r.distDir(), nil, "python3", "-m", "pip", "wheel", filepath.Join(r.cloneDir, pythonClient)); err != nil {
		return err
	}
	_, err := output(r.distDir(), nil, "npm", "pack", filepath.Join(r.cloneDir, nodeClient))
	return err
}
