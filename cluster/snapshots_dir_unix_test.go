//go:build unix

package cluster

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/shoal-dev/shoal/bucket"
)

// Somebody else can write to the directory.
func TestPlantedFiles(t *testing.T) {
	const precious = "a file of the service"
	sparse := func(path string, size int64) error {
		return errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, size))
	}
	for name, plant := range map[string]func(path, outside string) error{
		"a symbolic link":  func(path, outside string) error { return os.Symlink(outside, path) },
		"a hard link":      func(path, outside string) error { return os.Link(outside, path) },
		"a dangling link":  func(path, outside string) error { return os.Symlink(outside+".new", path) },
		"an endless file":  func(path, _ string) error { return os.Symlink("/dev/zero", path) },
		"a named pipe":     func(path, _ string) error { return syscall.Mkfifo(path, 0o600) },
		"a directory":      func(path, _ string) error { return os.Mkdir(path, 0o700) },
		"a file of 100 MB": func(path, _ string) error { return sparse(path, 100e6) },
	} {
		t.Run(name, func(t *testing.T) {
			dir, outside := t.TempDir(), filepath.Join(t.TempDir(), "outside")
			const snapshot = "shoal-0000000000000007-001-1"
			err := errors.Join(os.WriteFile(outside, []byte(precious), 0o600),
				plant(filepath.Join(dir, snapshot), outside), plant(filepath.Join(dir, "next"+partSuffix), outside))
			if err != nil {
				t.Fatal(err)
			}
			if err := Dir(dir).Save(t.Context(), "next", []byte("data")); err != nil {
				t.Error(err)
			}

			var log bytes.Buffer
			rule := bucket.MustRule("api", "1/day")
			for _, allowed := range []bool{true, false} {
				n := startSaving(t, Config{Log: slog.New(slog.NewTextHandler(&log, nil))}, dir)
				if d, err := n.Take(t.Context(), rule, "alice", 1); d.Allowed != allowed || err != nil {
					t.Errorf("Take() = %+v, %v; want allowed: %t", d, err, allowed)
				}
				if err := n.Close(); err != nil {
					t.Error(err)
				}
				if m := n.Metrics().Snapshots; m.Unusable != 1 || m.Errors != 0 {
					t.Errorf("Metrics().Snapshots = %+v, want 1 unusable and no errors", m)
				}
			}
			// Only a small regular file is read at all.
			if wasRead := strings.Contains(log.String(), "is not a snapshot"); wasRead != (name == "a hard link") || !strings.Contains(log.String(), snapshot) {
				t.Errorf("the log should name %s, and show that it was read only if it is a hard link:\n%s", snapshot, &log)
			}
			files, _ := filepath.Glob(outside + "*")
			if text, _ := os.ReadFile(outside); string(text) != precious || len(files) != 1 {
				t.Errorf("outside of the directory: %q in %q, want one unchanged file", text, files)
			}
		})
	}
}

func TestDirTakesNoPaths(t *testing.T) {
	dir := Dir(filepath.Join(t.TempDir(), "inside"))
	for _, name := range []string{"../outside", "/outside", "a/b", "..", ""} {
		_, loadErr := dir.Load(t.Context(), name)
		for _, err := range []error{loadErr, dir.Save(t.Context(), name, nil), dir.Delete(t.Context(), name)} {
			if !errors.Is(err, os.ErrInvalid) {
				t.Errorf("Load, Save or Delete(%q) = %v, want ErrInvalid", name, err)
			}
		}
	}
}

// The directory may have the secret of a standalone replica.
func TestDirIsPrivate(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new")
	if err := Dir(dir).Save(t.Context(), "file", nil); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{dir, filepath.Join(dir, "file")} {
		info, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has the mode %v", path, info.Mode())
		}
	}
}
