// Package golden keeps samples of what a release has sent or saved, so that tests can show that
// later releases still read them. The samples of a package are in its directory testdata/golden.
//
// A golden file never changes. A new format gets a new file, which this command writes:
//
//	go test PACKAGE -run Golden -golden.add
package golden

import (
	"bytes"
	"errors"
	"flag"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

// Dir is the directory of a package's golden files.
const Dir = "testdata/golden"

var add = flag.Bool("golden.add", false, "write the golden files that are missing")

// Path returns the path of a golden file or directory. If it is missing, Path fails the test, or
// calls create if the flag -golden.add is set.
func Path(t testing.TB, name string, create func(path string) error) string {
	t.Helper()
	path := filepath.Join(Dir, name)
	_, err := os.Stat(path)
	if !errors.Is(err, fs.ErrNotExist) {
		return path
	}
	if !*add {
		t.Fatalf("%s is missing; run this test with -golden.add, and commit the result", path)
	}
	if err := errors.Join(os.MkdirAll(Dir, 0o755), create(path)); err != nil {
		t.Fatal(err)
	}
	return path
}

// Read returns a golden file. sample is the content for a missing file; see [Path].
func Read(t testing.TB, name string, sample []byte) []byte {
	t.Helper()
	data, err := os.ReadFile(Path(t, name, func(path string) error { return os.WriteFile(path, sample, 0o644) }))
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// Same is like [Read], and also checks that this release writes the same bytes, so that earlier
// releases can read them.
func Same(t testing.TB, name string, written []byte) []byte {
	t.Helper()
	data := Read(t, name, written)
	if !bytes.Equal(written, data) {
		t.Errorf("the format of %s has changed; see \"The protocol between replicas\" in CONTRIBUTING.md\n got %q\nwant %q", name, written, data)
	}
	return data
}
