//go:build nightly

package bugs_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestBugsAreCaught(t *testing.T) {
	for _, b := range bugs {
		t.Run(b.name, func(t *testing.T) {
			t.Parallel()
			args := []string{"test", "-count=1", "-vet=off", "-tags=long", "-timeout=20m", "-overlay=" + b.overlay(t), "-run"}
			test := exec.CommandContext(t.Context(), "go", append(args, strings.Fields(b.test)...)...)
			test.Dir = filepath.Join(root, b.pkg)
			out, err := test.CombinedOutput()
			if err == nil {
				t.Fatalf("%s passes with the bug:\n%s", b.test, out)
			}
			failure := regexp.MustCompile(`(?: *--- FAIL: Test.*\n)+(.*\n){0,16}`).Find(out)
			if failure == nil {
				t.Fatalf("no test has failed, but: %v\n%s", err, out)
			}
			t.Logf("caught:\n%s", failure)
		})
	}
}

// overlay returns the name of a file that makes the go command build with the bug.
func (b bug) overlay(t *testing.T) string {
	original, err := filepath.Abs(filepath.Join(root, b.file))
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	changed, overlay := filepath.Join(dir, "changed.go"), filepath.Join(dir, "overlay.json")
	list, err := json.Marshal(map[string]map[string]string{"Replace": {original: changed}})
	if err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string]string{changed: b.apply(t), overlay: string(list)} {
		if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return overlay
}
