// Package install follows the installation steps of the README.
package install

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// The README's commands and its program give a service that builds, in an empty module beside a
// clone.
func TestREADME(t *testing.T) {
	readme, err := os.ReadFile(filepath.Join(program.Root(t), "README.md"))
	if err != nil {
		t.Fatal(err)
	}
	start := regexp.MustCompile("(?s)\n## Start\n.*?```sh\n(.*?)```.*?```go\n(.*?)```.*?```sh\n(go mod tidy)\n").FindSubmatch(readme)
	if start == nil {
		t.Fatal(`the section "Start" needs commands, a program, and then "go mod tidy"`)
	}
	commands, source, tidy := start[1], start[2], start[3]

	modules, _ := filepath.Glob(filepath.Join(program.Root(t), "contrib", "*", "go.mod"))
	for _, file := range modules {
		if name := "contrib/" + filepath.Base(filepath.Dir(file)); !bytes.Contains(commands, []byte(name)) {
			t.Errorf("the commands don't replace the module %s", name)
		}
	}

	dir := t.TempDir()
	if err := os.Symlink(program.Root(t), filepath.Join(dir, "shoal")); err != nil {
		t.Fatal(err)
	}
	shell := exec.Command("sh", "-ec", string(commands)+`printf %s "$SOURCE" >main.go; `+string(tidy)+"; go build")
	shell.Dir = dir
	shell.Env = append(os.Environ(), "SOURCE="+string(source), "GOWORK=")
	program.Must(t, shell)
}
