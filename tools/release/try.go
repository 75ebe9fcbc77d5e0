package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
)

// The commands in this file ask for the latest version, as the docs do. They get the version that is
// being released, because the temporary module proxy lists no other.

// tryLibraries gets each library in an empty module, and builds a program without "go mod tidy".
// For the root module, that is the README's program.
func (r *release) tryLibraries() error {
	hello, err := os.ReadFile(filepath.Join(r.cloneDir, "examples/hello/main.go"))
	if err != nil {
		return err
	}
	for _, library := range r.libraries {
		module, program := path.Join(rootModule, library), hello
		if module != rootModule {
			program = fmt.Appendf(nil, "package main\n\nimport _ %q\n\nfunc main() {}\n", module)
		}
		if err := r.getAndBuild(module, program); err != nil {
			return err
		}
		fmt.Println("works: go get", module)
	}
	return nil
}

func (r *release) getAndBuild(module string, program []byte) error {
	dir, err := os.MkdirTemp(r.tempDir, "program")
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, "main.go"), program, 0o644); err != nil {
		return err
	}
	for _, args := range [][]string{{"mod", "init", "example"}, {"get", module}, {"build", "-o", os.DevNull, "."}} {
		if _, err := output(dir, r.env, "go", args...); err != nil {
			return err
		}
	}
	return nil
}

// trySidecar installs the sidecar, and checks its version.
func (r *release) trySidecar() error {
	latest := path.Join(rootModule, sidecar) + "@latest"
	if _, err := output(r.tempDir, r.env, "go", "install", latest); err != nil {
		return err
	}
	version, err := output(r.tempDir, nil, filepath.Join(r.tempDir, path.Base(sidecar)), "-version")
	if err != nil {
		return err
	}
	if !strings.Contains(version, r.version[1:]) {
		return fmt.Errorf("go install %s gives the version %q, not %s", latest, version, r.version)
	}
	fmt.Println("works: go install", latest)
	return nil
}

// tryDemo runs the demo, and loads its dashboard.
func (r *release) tryDemo() error {
	latest := path.Join(rootModule, demo) + "@latest"
	cmd := exec.Command("go", "run", latest, "-listen", "127.0.0.1:0")
	cmd.Dir, cmd.Env, cmd.Stderr = r.tempDir, append(os.Environ(), r.env...), os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // "go run" passes no signal on to the demo
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	err = loadDashboard(stdout)
	_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // fails if the demo has ended by itself
	_ = cmd.Wait()
	if err != nil {
		return fmt.Errorf("go run %s: %w", latest, err)
	}
	fmt.Println("works: go run", latest)
	return nil
}

// tryExamples runs the examples that are modules, as far as their usage message.
func (r *release) tryExamples() error {
	for _, dir := range []string{productionExample, quotasExample} {
		latest := path.Join(rootModule, dir) + "@latest"
		if _, err := output(r.tempDir, r.env, "go", "run", latest, "-help"); err != nil {
			return err
		}
		fmt.Println("works: go run", latest)
	}
	return nil
}

// loadDashboard waits until the demo prints the address of its dashboard, and loads that page.
func loadDashboard(stdout io.Reader) error {
	address := regexp.MustCompile(`dashboard +(http://\S+)`)
	for lines := bufio.NewScanner(stdout); lines.Scan(); {
		match := address.FindStringSubmatch(lines.Text())
		if match == nil {
			continue
		}
		response, err := http.Get(match[1])
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if response.StatusCode != http.StatusOK {
			return fmt.Errorf("the dashboard answers %s", response.Status)
		}
		return nil
	}
	return errors.New("the demo has ended without printing the address of its dashboard")
}
