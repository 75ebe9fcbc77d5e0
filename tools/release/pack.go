package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/mod/modfile"
	"golang.org/x/mod/module"
	"golang.org/x/mod/zip"
)

// packLibraries creates the release commit, and puts the libraries into the proxy.
func (r *release) packLibraries() error {
	// The tests aren't published. But they too must require the new version, or the go command would
	// refuse their go.mod as out of date.
	files, err := output(r.cloneDir, nil, "git", "ls-files", "*/go.mod")
	if err != nil {
		return err
	}
	for file := range strings.FieldsSeq(files) {
		if err := r.require(path.Dir(file)); err != nil {
			return fmt.Errorf("%s: %w", file, err)
		}
	}
	if err := r.commit("Release " + r.version); err != nil {
		return err
	}
	return r.packAll(r.libraries)
}

// packPrograms adds the libraries' checksums to each program's go.sum, and puts the programs into
// the proxy. The checksums stay valid, because no library contains a program's directory.
func (r *release) packPrograms() error {
	for _, dir := range r.programs {
		if _, err := output(filepath.Join(r.cloneDir, dir), r.env, "go", "mod", "tidy"); err != nil {
			return err
		}
	}
	if err := r.commit("Release "+r.version, "--amend"); err != nil {
		return err
	}
	return r.packAll(r.programs)
}

func (r *release) packAll(dirs []string) error {
	for _, dir := range dirs {
		if err := r.pack(dir); err != nil {
			return fmt.Errorf("%s: %w", dir, err)
		}
	}
	return nil
}

// commit commits all changes in the clone, in the name of the user.
func (r *release) commit(message string, flags ...string) error {
	name, nameErr := output(r.repoDir, nil, "git", "config", "user.name")
	email, emailErr := output(r.repoDir, nil, "git", "config", "user.email")
	if err := errors.Join(nameErr, emailErr); err != nil {
		return err
	}
	args := []string{"-c", "user.name=" + name, "-c", "user.email=" + email, "commit", "--all", "--message", message}
	_, err := output(r.cloneDir, nil, "git", append(args, flags...)...)
	return err
}

// require makes a module require the others in the new version. A program also loses its replace
// directives. A library keeps them: they have no effect on its users.
func (r *release) require(dir string) error {
	name := filepath.Join(r.cloneDir, dir, "go.mod")
	text, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	file, err := modfile.Parse(name, text, nil)
	if err != nil {
		return err
	}
	for _, required := range slices.Clone(file.Require) {
		other := required.Mod.Path
		if !strings.HasPrefix(other+"/", rootModule+"/") {
			continue
		}
		err = errors.Join(err, file.AddRequire(other, r.version))
	}
	if slices.Contains(r.programs, dir) {
		for _, replaced := range slices.Clone(file.Replace) {
			err = errors.Join(err, file.DropReplace(replaced.Old.Path, ""))
		}
	}
	file.Cleanup()
	return errors.Join(err, os.WriteFile(name, modfile.Format(file.Syntax), 0o644))
}

// pack writes a module's files to the proxy (go.dev/ref/mod#goproxy-protocol). The zip file comes
// from the commit, as the go command makes it, so it has the checksum that users will see.
func (r *release) pack(dir string) error {
	var archive bytes.Buffer
	version := module.Version{Path: path.Join(rootModule, dir), Version: r.version}
	if err := zip.CreateFromVCS(&archive, version, r.cloneDir, "HEAD", strings.TrimPrefix(dir, ".")); err != nil {
		return err
	}
	mod, err := os.ReadFile(filepath.Join(r.cloneDir, dir, "go.mod"))
	if err != nil {
		return err
	}
	return errors.Join(
		os.MkdirAll(r.proxyFile(dir, ""), 0o755),
		os.WriteFile(r.proxyFile(dir, r.version+".zip"), archive.Bytes(), 0o644),
		os.WriteFile(r.proxyFile(dir, r.version+".mod"), mod, 0o644),
		os.WriteFile(r.proxyFile(dir, r.version+".info"), fmt.Appendf(nil, `{"Version":%q}`, r.version), 0o644),
		os.WriteFile(r.proxyFile(dir, "list"), []byte(r.version+"\n"), 0o644),
	)
}

// proxyFile returns the path of a module's file in the proxy. The protocol escapes capital letters,
// so that Acme becomes !acme.
func (r *release) proxyFile(dir, name string) string {
	escaped, _ := module.EscapePath(path.Join(rootModule, dir)) // pack has rejected an invalid path
	return filepath.Join(r.tempDir, "proxy", escaped, "@v", name)
}
