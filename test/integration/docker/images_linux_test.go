//go:build root

package docker

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// caCertificates is where Debian keeps its CA certificates, and where Go looks first.
const caCertificates = "/etc/ssl/certs/ca-certificates.crt"

// buildImage builds the last stage of a Dockerfile in deploy. The programs that the sandbox has
// compiled and this machine's CA certificates replace the first stage, whose image would have to be
// pulled.
func buildImage(t *testing.T, dockerfile, tag string) {
	t.Helper()
	text, err := os.ReadFile("deploy/" + dockerfile)
	check(t, err)
	program.Must(t, exec.Command("cp", "--parents", caCertificates, "image"))
	lastStage := text[strings.LastIndex(string(text), "\nFROM "):]
	check(t, os.WriteFile("image/Dockerfile", append([]byte("FROM scratch AS build\nCOPY . /"), lastStage...), 0o644))
	docker(t, "build", "--tag", tag, "image")
	checkCertificates(t, tag)
}

// checkCertificates fails the test unless an image has CA certificates. Without them, a program
// can't verify its database.
func checkCertificates(t *testing.T, image string) {
	t.Helper()
	id := docker(t, "create", image)
	defer docker(t, "rm", id)
	docker(t, "cp", id+":"+caCertificates, t.TempDir())
}

// importHAProxy makes an image from this machine's HAProxy and its libraries. It has the name, the
// user and the command of the official image.
func importHAProxy(t *testing.T) {
	t.Helper()
	const script = `haproxy=$(command -v haproxy)
		cp --parents --dereference "$haproxy" $(ldd "$haproxy" | grep -o '/[^ ]*') .
		chmod -R a+rX .
		tar -c . | docker import --change 'USER 99' --change "ENV PATH=$PATH" \
			--change 'CMD ["haproxy", "-W", "-db", "-f", "/usr/local/etc/haproxy/haproxy.cfg"]' - haproxy:lts`
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = t.TempDir()
	program.Must(t, cmd)
}
