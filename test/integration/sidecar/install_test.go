//go:build programs

package sidecar

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// runIn runs a program in a directory, and returns its output.
func runIn(t *testing.T, dir string, args ...string) string {
	t.Helper()
	command := exec.Command(args[0], args[1:]...)
	command.Dir = dir
	return program.Must(t, command)
}

// An installation puts a client from a copy of the repository into an empty project, and returns the
// interpreter that finds it.
type installation func(t *testing.T, repository, project string) (interpreter string)

// pipInstall installs into a new virtual environment. It asks no registry, so the package may have no
// dependencies, and the build backend is that of the Python on the PATH.
func pipInstall(t *testing.T, project, requirement string) (interpreter string) {
	runIn(t, project, "python3", "-m", "venv", "--without-pip", "venv")
	runIn(t, project, "python3", "-m", "pip", "install", "--no-index", "--no-build-isolation", "--ignore-installed", "--prefix", "venv", requirement)
	return filepath.Join(project, "venv/bin/python")
}

func installWheel(t *testing.T, repository, project string) string {
	runIn(t, project, "python3", "-m", "pip", "wheel", "--no-index", "--no-build-isolation", filepath.Join(repository, "clients/python"))
	wheels, _ := filepath.Glob(filepath.Join(project, "shoal_ratelimit-*-py3-none-any.whl"))
	if len(wheels) != 1 {
		t.Fatalf("pip has built the wheels %v, want one", wheels)
	}
	return pipInstall(t, project, wheels[0])
}

func installFromGit(t *testing.T, repository, project string) string {
	return pipInstall(t, project, "shoal-ratelimit @ git+file://"+repository+"#subdirectory=clients/python")
}

func installPackedFile(t *testing.T, repository, project string) string {
	file := runIn(t, project, "npm", "pack", "--silent", filepath.Join(repository, "clients/node"))
	write(t, project, "package.json", "{}")
	runIn(t, project, "npm", "install", "--offline", "--no-audit", "--no-fund", "./"+file)
	return "node"
}

// Each way to install a client gives one that runs the first example of its page.
func TestInstalledClients(t *testing.T) {
	t.Parallel()
	repository := t.TempDir()
	setup.Must(t, os.CopyFS(filepath.Join(repository, "clients"), os.DirFS(filepath.Join(root, "clients"))))
	runIn(t, repository, "git", "init")
	runIn(t, repository, "git", "add", ".")
	runIn(t, repository, "git", "-c", "user.name=Test", "-c", "user.email=test@example.com", "commit", "--no-gpg-sign", "--message", "Test")
	s := startSidecars(t, 1, "rules: {api: 100/day fixed}")[0]
	for _, tt := range []struct {
		name, page string
		language   language
		install    installation
	}{
		{"a wheel", "python.md", python, installWheel},
		{"a git URL", "python.md", python, installFromGit},
		{"a packed file", "nodejs.md", nodeJS, installPackedFile},
	} {
		t.Run(tt.name, func(t *testing.T) {
			l, project := tt.language, t.TempDir()
			l.interpreter = tt.install(t, repository, project)
			before := s.used(t, "api", "alice")
			program.Must(t, l.command(t, project, snippet(t, tt.page, l.fence, 0), s.env()...))
			if got := s.used(t, "api", "alice"); got <= before {
				t.Errorf("alice has used %d tokens after the example, want more than %d", got, before)
			}
		})
	}
}

// The command on each client's page starts a sidecar that accepts the page's rules, and keeps their quotas.
func TestFirstSidecarKeepsQuotas(t *testing.T) {
	t.Parallel()
	path := "PATH=" + filepath.Dir(program.BuildSidecar(t))
	for _, page := range []string{pythonPage, nodePage} {
		t.Run(page, func(t *testing.T) {
			dir, addresses := t.TempDir(), program.FreeAddresses(t, 2)
			write(t, dir, "rules.yaml", snippet(t, page, "yaml", 0))
			s := &sidecar{api: addresses[0], operations: addresses[1]}
			command := strings.Fields("env " + snippet(t, page, "sh", 1))
			command = append(command, "-listen", s.api, "-ops", s.operations)

			stop := start(t, dir, []string{path}, command...)
			awaitCluster(t, []*sidecar{s})
			s.call(t, "/take", `{"rule": "downloads", "key": "acme", "cost": 7}`, new(any))
			setup.Must(t, stop(syscall.SIGTERM))

			start(t, dir, []string{path}, command...)
			awaitCluster(t, []*sidecar{s})
			if got := s.used(t, "downloads", "acme"); got != 7 {
				t.Errorf("used = %d after a restart, want 7", got)
			}
		})
	}
}
