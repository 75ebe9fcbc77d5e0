//go:build programs

package examples

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// Each program is copied into a new module, and the commands of its first comment are run there: the
// first block starts the program, and its lines with curl try it.
func TestCopiesBuildAndRun(t *testing.T) {
	tests := map[string]struct {
		flags    string // the default addresses, so that they are replaced too
		statuses string
		output   []string // of curl
		log      string
	}{
		"hello":      {"-listen 127.0.0.1:8000", "200 200 200 200 200 429", []string{"Hello!"}, ""},
		"production": {"-listen 127.0.0.1:8080 -ops 127.0.0.1:8081", "200 200 200 200", []string{"Hello, ann", "shoal_members"}, ""},
		"quotas": {
			"-listen 127.0.0.1:8080 -ops 127.0.0.1:8081 -export-every 100ms", "200 200 500 200 200",
			[]string{"800 of 1000 used", "quota@free"}, "notice customer=acme used=800",
		},
	}
	sources, _ := filepath.Glob(sourceDir + "/*/main.go")
	if len(sources) != len(tests) {
		t.Errorf("the programs are %v, want a row for each", sources)
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			dir := copyAndBuild(t, name)
			replacements := []string{"go run .", "./service", "/tmp/", dir + "/"}
			ports := []string{"8000", "8080", "8081", "7946", "7947"}
			for i, address := range program.FreeAddresses(t, len(ports)) {
				replacements = append(replacements, "127.0.0.1:"+ports[i], address)
			}
			replace := strings.NewReplacer(replacements...).Replace
			shell := func(script string) *exec.Cmd {
				cmd := exec.Command("sh", "-ec", replace(script))
				cmd.Dir, cmd.Env = dir, environment()
				return cmd
			}

			startLine, tryLines := commandsOf(t, filepath.Join(dir, "main.go"))
			service := program.Start(t, shell("exec env "+startLine+" "+tt.flags))
			for _, address := range regexp.MustCompile(`127\S+`).FindAllString(replace(tt.flags), -1) {
				program.AwaitPort(t, address)
			}
			output := program.Must(t, shell(tryLines))

			var statuses []string
			for _, m := range regexp.MustCompile(`HTTP/1\.1 (\d+)`).FindAllStringSubmatch(output, -1) {
				statuses = append(statuses, m[1])
			}
			if got := strings.Join(statuses, " "); got != tt.statuses {
				t.Errorf("the statuses are %s, want %s:\n%s", got, tt.statuses, output)
			}
			for _, want := range tt.output {
				if !strings.Contains(output, want) {
					t.Errorf("the output lacks %q:\n%s", want, output)
				}
			}
			program.AwaitTrue(t, "the log to say "+tt.log, func() bool { return strings.Contains(service.Stderr.String(), tt.log) })
		})
	}
}

// copyAndBuild returns a new module with an example's source, and the program "service". It also runs the
// example's tests there.
func copyAndBuild(t *testing.T, name string) (dir string) {
	const script = `cp "$ROOT/examples/$NAME"/*.go .
		rm -f stories_test.go
		go mod init example.com/service
		for m in '' /contrib/prom; do go mod edit -replace "github.com/shoal-dev/shoal$m=$ROOT$m"; done
		go mod tidy
		go build
		go test`
	shell := exec.Command("sh", "-ec", script)
	shell.Dir, shell.Env = t.TempDir(), append(os.Environ(), "ROOT="+program.Root(t), "NAME="+name, "GOWORK=")
	program.Must(t, shell)
	return shell.Dir
}

// commandsOf returns the first "go run" of a file's comments, and the lines that pipe into a command or call curl.
func commandsOf(t *testing.T, file string) (startLine, tryLines string) {
	source, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile(`(?m)^//\t((curl|echo) .*\n)`).FindAllStringSubmatch(string(source), -1) {
		tryLines += m[1]
	}
	start := regexp.MustCompile(`(?m)^//\t(.*go run .*)`).FindStringSubmatch(string(source))
	if start == nil {
		t.Fatalf("%s doesn't say how to start it", file)
	}
	return start[1], tryLines
}
