// Command release prepares a version of all modules, and tries each module as a user would:
//
//	GOWORK=off go run -C tools ./release v0.1.0
//
// On the main branch the modules find each other by replace directives, which "go get" ignores and
// "go install" rejects. So the command makes one more commit, on no branch, in which the modules
// require each other in the new version. It serves that commit from a module proxy in a temporary
// directory, and runs the commands that users type first. It writes the modules' checksums, their
// dependency lists (SBOMs), and the packages for Python and Node.js to the directory dist.
//
// The command creates no tag and pushes nothing; it prints the git commands for that. See
// docs/internals/releasing.md.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/mod/semver"
	"golang.org/x/mod/sumdb/dirhash"
)

const (
	rootModule        = "github.com/shoal-dev/shoal"
	sidecar           = "cmd/shoal"
	demo              = "cmd/demo"
	productionExample = "examples/production"
	quotasExample     = "examples/quotas"
	sbomTool          = "github.com/CycloneDX/cyclonedx-gomod/cmd/cyclonedx-gomod@v1.10.0"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 2 || !semver.IsValid(os.Args[1]) || semver.Canonical(os.Args[1]) != os.Args[1] {
		log.Fatal("give a version such as v0.1.0")
	}
	if err := run(os.Args[1]); err != nil {
		log.Fatal(err)
	}
}

func run(version string) error {
	top, err := output(".", nil, "git", "rev-parse", "--show-toplevel")
	if err != nil {
		return err
	}
	if err := checkRepository(top, version); err != nil {
		return err
	}
	work, err := os.MkdirTemp("", "release")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	r, err := newRelease(top, work, version)
	if err != nil {
		return err
	}
	for _, step := range []func() error{
		r.setClientVersions, r.packLibraries, r.packPrograms, r.tryLibraries, r.trySidecar, r.tryDemo, r.tryExamples, r.packClients, r.writeDist, r.printCommands,
	} {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

func checkRepository(top, version string) error {
	changelog, err := os.ReadFile(filepath.Join(top, "CHANGELOG.md"))
	if err != nil {
		return err
	}
	if heading := "## " + version[1:] + " - "; !strings.Contains(string(changelog), "\n"+heading) {
		return fmt.Errorf("CHANGELOG.md has no heading %q", heading+"YYYY-MM-DD")
	}
	// git grep fails if it finds nothing.
	if pages, err := output(top, nil, "git", "grep", "-lE", "<!-- /?unreleased -->", "--", "*.md"); err == nil {
		return fmt.Errorf("delete the passages marked as unreleased, as docs/internals/releasing.md describes:\n%s", pages)
	}
	changes, err := output(top, nil, "git", "status", "--porcelain")
	if err != nil {
		return err
	}
	if changes != "" {
		return fmt.Errorf("commit or remove these files first:\n%s", changes)
	}
	return nil
}

// release is a version in preparation. It names a module by its directory in the repository.
type release struct {
	version   string
	repoDir   string   // the user's repository
	tempDir   string   // a temporary directory
	cloneDir  string   // a clone of repoDir inside tempDir
	libraries []string // the root module, and all modules in contrib
	programs  []string // the modules that users run or install by name
	env       []string // lets the go command find the new version, and keeps it out of the user's module cache
}

func newRelease(top, work, version string) (*release, error) {
	r := &release{version: version, repoDir: top, tempDir: work, cloneDir: filepath.Join(work, "clone"), libraries: []string{"."}}
	r.programs = []string{sidecar, demo, productionExample, quotasExample}
	_, cloneErr := output(work, nil, "git", "clone", "--quiet", top, r.cloneDir)
	files, listErr := output(top, nil, "git", "ls-files", "contrib/*/go.mod")
	upstream, envErr := output(top, nil, "go", "env", "GOPROXY")
	for _, file := range strings.Fields(files) {
		r.libraries = append(r.libraries, path.Dir(file))
	}
	r.env = []string{
		"GOWORK=off", "GOFLAGS=-modcacherw", "GOBIN=" + work, "GOMODCACHE=" + filepath.Join(work, "cache"),
		"GONOSUMDB=" + rootModule, "GOPROXY=file://" + filepath.Join(work, "proxy") + "," + upstream,
	}
	return r, errors.Join(cloneErr, listErr, envErr)
}

func (r *release) modules() []string { return slices.Concat(r.libraries, r.programs) }

func (r *release) distDir() string { return filepath.Join(r.repoDir, "dist") }

// tag returns the git tag of a module, such as contrib/prom/v0.1.0.
func (r *release) tag(dir string) string { return path.Join(dir, r.version) }

// writeDist writes each module's SBOM, and its checksum in the form of go.sum.
func (r *release) writeDist() error {
	if _, err := output(r.tempDir, []string{"GOBIN=" + r.tempDir}, "go", "install", sbomTool); err != nil {
		return err
	}
	// The SBOM tool takes the version of every module from a tag on HEAD. This tag stays in the clone.
	if _, err := output(r.cloneDir, nil, "git", "tag", "--force", "--no-sign", r.version); err != nil {
		return err
	}
	var checksums []byte
	for _, dir := range r.modules() {
		sum, err := dirhash.HashZip(r.proxyFile(dir, r.version+".zip"), dirhash.DefaultHash)
		if err != nil {
			return err
		}
		checksums = fmt.Appendf(checksums, "%s %s %s\n", path.Join(rootModule, dir), r.version, sum)
		sbom := filepath.Join(r.distDir(), strings.ReplaceAll(path.Join("shoal", dir), "/", "-")+".sbom.json")
		if _, err := output(r.cloneDir, r.env, filepath.Join(r.tempDir, "cyclonedx-gomod"), "mod", "-json", "-licenses", "-output", sbom, dir); err != nil {
			return err
		}
		if err := r.checkSBOM(sbom); err != nil {
			return err
		}
	}
	return os.WriteFile(filepath.Join(r.distDir(), "checksums.txt"), checksums, 0o644)
}

// checkSBOM returns an error unless an SBOM names the new version for its own module.
func (r *release) checkSBOM(name string) error {
	text, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	var sbom struct {
		Metadata struct{ Component struct{ Version string } }
	}
	if err := json.Unmarshal(text, &sbom); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	if version := sbom.Metadata.Component.Version; version != r.version {
		return fmt.Errorf("%s names the version %q, not %s", name, version, r.version)
	}
	return nil
}

// printCommands copies the commit of the release to the user's repository, and says how to tag it.
func (r *release) printCommands() error {
	_, fetchErr := output(r.repoDir, nil, "git", "fetch", "--quiet", "--no-tags", r.cloneDir, "HEAD")
	commit, commitErr := output(r.cloneDir, nil, "git", "rev-parse", "HEAD")
	if err := errors.Join(fetchErr, commitErr); err != nil {
		return err
	}
	fmt.Print("dist has the checksums, the SBOMs and the clients' packages. To tag the release:\n\n")
	fmt.Printf("\tgit merge --ff-only %s^\n", commit)   // the parent commit, which sets the clients' version
	fmt.Printf("\tgit tag %s %s^\n", r.version, commit) // the root module is unchanged, so its tag is on the branch
	var tags []string
	for _, dir := range r.modules()[1:] {
		fmt.Printf("\tgit tag %s %s\n", r.tag(dir), commit)
		tags = append(tags, r.tag(dir))
	}
	// GitHub starts no workflow for a push of more than three tags, so the root module's tag is pushed
	// apart from the other modules' tags.
	fmt.Printf("\tgit push --atomic origin main %s\n", r.version)
	fmt.Printf("\tgit push --atomic origin %s\n", strings.Join(tags, " "))
	return nil
}

// output runs a command with additional environment variables, and returns its standard output.
func output(dir string, env []string, name string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.Command(name, args...)
	cmd.Dir, cmd.Env, cmd.Stderr = dir, append(os.Environ(), env...), &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%v: %w\n%s", cmd, err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}
