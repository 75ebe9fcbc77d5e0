//go:build unix

// On Windows, a symbolic link needs a privilege, an open file can't be replaced, and no file mode
// prevents reading.

package rules_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/contrib/rules"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// Kubernetes changes the files of a ConfigMap by another symbolic link.
func TestSymbolicLinks(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{"one": "rules: {a: 1/day}", "two": "rules: {a: 2/day}"} {
		setup.Must(t, errors.Join(os.Mkdir(filepath.Join(dir, name), 0o700), os.WriteFile(filepath.Join(dir, name, "rules.yaml"), []byte(text), 0o600)))
	}
	data, path := filepath.Join(dir, "..data"), filepath.Join(dir, "rules.yaml")
	setup.Must(t, errors.Join(os.Symlink("one", data), os.Symlink(filepath.Join("..data", "rules.yaml"), path)))
	f := open(t, path, rules.Options{})
	setup.Must(t, errors.Join(os.Symlink("two", data+"_tmp"), os.Rename(data+"_tmp", data), f.Reload()))
	if got := rule(t, f, "a").Capacity(); got != 2 {
		t.Errorf("Capacity() after the swap = %d, want 2", got)
	}
}

func TestRuleDuringReloads(t *testing.T) {
	path := write(t, "rules: {a: 1/day, b: 1/day}")
	f := open(t, path, rules.Options{})
	stop := make(chan struct{})
	var readers, writers sync.WaitGroup
	for range 4 {
		readers.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				set := f.Set()
				a, _ := set.Rule("a")
				b, _ := set.Rule("b")
				if a.Capacity() != b.Capacity() || a.Mode() == bucket.Off || f.Err() != nil {
					t.Errorf("%v and %v are from different contents; %v", a, b, f.Err())
					return
				}
			}
		})
	}
	for i := range 2 {
		writers.Go(func() {
			for n := range 100 {
				if i == 0 {
					text := fmt.Sprintf("rules: {a: %d/day; mode shadow, b: %[1]d/day}", n/2+1)
					tmp := path + ".new"
					if err := errors.Join(os.WriteFile(tmp, []byte(text), 0o600), os.Rename(tmp, path)); err != nil {
						t.Error(err)
					}
				}
				if err := f.Reload(); err != nil {
					t.Error(err)
				}
			}
		})
	}
	writers.Wait()
	close(stop)
	readers.Wait()
	if got := rule(t, f, "a"); got.Capacity() != 50 {
		t.Errorf("Rule(a) at the end = %v, want capacity 50", got)
	}
}

func TestLoadNeedsPermission(t *testing.T) {
	locked := write(t, "rules: {a: 1/day}")
	setup.Must(t, os.Chmod(locked, 0))
	if _, err := rules.Load(locked); os.Geteuid() != 0 && !errors.Is(err, fs.ErrPermission) {
		t.Errorf("Load(file with mode 0) = %v, want fs.ErrPermission", err)
	}
}
