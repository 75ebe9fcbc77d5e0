//go:build unix

package envoyrls_test

import (
	"errors"
	"io/fs"
	"os"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/contrib/envoyrls"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// An unreadable file is reported together with the errors of the other files.
func TestLoadConfigWithDanglingLink(t *testing.T) {
	dir := t.TempDir()
	setup.Must(t, os.WriteFile(dir+"/a.yaml", []byte("{domain: d, descriptors: [{}]}"), 0o600))
	setup.Must(t, os.Symlink("nowhere", dir+"/b.yaml"))
	_, err := envoyrls.LoadConfig(dir + "/*.yaml")
	if !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("LoadConfig() = %v, want fs.ErrNotExist", err)
	}
	for _, want := range []string{"a.yaml:1:27: ", "b.yaml: no such file"} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("LoadConfig() = %v, want an error with %q", err, want)
		}
	}
}
