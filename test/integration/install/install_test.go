// Package install follows the installation steps of the README.
package install

import (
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
	start := regexp.MustCompile("(?s)\n## Start\n(.*?)```go\n(.*?)```(.*?)\n## ").FindStringSubmatch(string(readme))
	if start == nil {
		t.Fatal(`the section "Start" needs a program`)
	}
	before, source, after := program.Script(t, start[1]), start[2], program.Script(t, start[3])

	dir := t.TempDir()
	if err := os.Symlink(program.Root(t), filepath.Join(dir, "shoal")); err != nil {
		t.Fatal(err)
	}
	shell := exec.Command("sh", "-ec", before+`printf %s "$SOURCE" >main.go; `+after+"go build")
	shell.Dir = dir
	shell.Env = append(os.Environ(), "SOURCE="+source)
	program.Must(t, shell)
}

// After "go get" of the module alone, each of its libraries builds without "go mod tidy".
func TestGoGet(t *testing.T) {
	const script = `shoal=github.com/shoal-dev/shoal
		go mod init example.com/hello
		go mod edit -replace "$shoal=$ROOT"
		go get $shoal@v0.0.0
		cp "$ROOT/examples/hello/main.go" .
		go build . $shoal/bucket/... $shoal/grpcmw $shoal/outgoing $shoal/contrib/...`
	shell := exec.Command("sh", "-ec", script)
	shell.Dir = t.TempDir()
	shell.Env = append(os.Environ(), "ROOT="+program.Root(t))
	program.Must(t, shell)
}
