// Package sandbox runs a test program again in namespaces of its own. There the tests can start
// daemons, mount file systems and change the network. Nothing leaves the sandbox, and all of it
// ends with the program.
package sandbox

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"
	"testing"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

const (
	insideVariable = "IN_SANDBOX"
	repository     = "../../.."
	// firstUser is the user of the machine who is root in an Unprivileged sandbox.
	firstUser = 100_000
)

// Privilege says what the root of a sandbox may do to the machine.
type Privilege bool

const (
	Privileged   Privilege = true  // it may make control groups
	Unprivileged Privilege = false // it is an ordinary user, in a user namespace
)

// Main is the body of TestMain, and needs root. The tests run in a temporary directory with a copy
// of deploy. The directory "image" has the program of each of the named Dockerfiles in deploy.
func Main(m *testing.M, p Privilege, dockerfiles ...string) {
	if os.Getenv(insideVariable) != "" {
		os.Exit(m.Run())
	}
	if err := enter(p, dockerfiles); err != nil {
		fmt.Fprintln(os.Stderr, "sandbox:", err)
		os.Exit(1)
	}
}

func enter(p Privilege, dockerfiles []string) error {
	if os.Geteuid() != 0 {
		return errors.New("the tests need root")
	}
	dir, err := os.MkdirTemp("", "shoal")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := stage(dir, dockerfiles); err != nil {
		return err
	}
	// The shell stays the first process, and collects orphans.
	const setup = `mount -t tmpfs none /run && mount -t tmpfs none /var/lib && mount --make-rshared / && ip link set lo up && "$@"; exit`
	cmd := exec.Command("unshare", slices.Concat(
		[]string{"--mount", "--net", "--pid", "--uts", "--ipc", "--fork", "--kill-child", "--mount-proc", "sh", "-c", setup, "sh", "./test"},
		slices.DeleteFunc(os.Args[1:], regexp.MustCompile(`^-test.testlogfile`).MatchString))...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, os.Stdout, os.Stderr
	cmd.Env = []string{insideVariable + "=1", "PATH=" + os.Getenv("PATH"), "HOME=" + dir, "TMPDIR=" + dir}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if p == Unprivileged {
		ids := []syscall.SysProcIDMap{{HostID: firstUser, Size: 65536}}
		a := cmd.SysProcAttr
		a.Cloneflags, a.UidMappings, a.GidMappings, a.GidMappingsEnableSetgroups = syscall.CLONE_NEWUSER, ids, ids, true
		a.Credential = &syscall.Credential{Uid: 0, Gid: 0}
		err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			return errors.Join(err, os.Lchown(path, firstUser, firstUser))
		})
		if err != nil {
			return err
		}
	}
	return cmd.Run()
}

// stage fills the directory of the tests. The sandbox has no network for downloads, and perhaps no
// access to the repository.
func stage(dir string, dockerfiles []string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	test, err := os.ReadFile(self)
	if err != nil {
		return err
	}
	for _, name := range dockerfiles {
		if err := buildProgram(dir, name); err != nil {
			return err
		}
	}
	return errors.Join(
		os.Chmod(dir, 0o755),
		os.WriteFile(filepath.Join(dir, "test"), test, 0o755),
		os.CopyFS(filepath.Join(dir, "deploy"), os.DirFS(repository+"/deploy")))
}

// buildProgram runs the build command of a Dockerfile, in a copy of the files that the Dockerfile
// copies.
func buildProgram(dir, name string) error {
	dockerfile, err := os.ReadFile(repository + "/deploy/" + name)
	if err != nil {
		return err
	}
	build := regexp.MustCompile(`(?m)^RUN (.*go build .*) -o /(.*)$`).FindSubmatch(dockerfile)
	if build == nil {
		return fmt.Errorf("%s has no build command", name)
	}
	const script = `mkdir "$1/src"; tar -c --exclude-from=.dockerignore . | tar -x -C "$1/src"; cd "$1/src"; %s -o ../image/%s; rm -r "$1/src"`
	cmd := exec.Command("sh", "-ec", fmt.Sprintf(script, build[1], build[2]), "sh", dir)
	cmd.Dir = repository
	_, err = program.Output(cmd)
	return err
}
