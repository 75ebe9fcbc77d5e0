//go:build programs

package demo

import (
	"encoding/base64"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// The transcripts of the four tutorials hold, with the continents in a real MariaDB. The test needs
// curl and mariadb-server, and waits for a window of a minute.
func TestTutorials(t *testing.T) {
	t.Parallel()
	db := newDatabase(t)
	table, err := os.ReadFile(filepath.Join(program.Root(t), "cmd/demo/atlas/continents.sql"))
	if err != nil {
		t.Fatal(err)
	}
	program.Must(t, db.sql(`CREATE DATABASE world; CREATE USER demo IDENTIFIED BY "demo-password";
		GRANT SELECT ON world.* TO demo; USE world;`+"\n"+string(table)))
	demo, front := startDemo(t, program.BuildDemo(t), "DEMO_MYSQL=demo:demo-password@unix("+db.socket+")/world")

	program.Must(t, exec.Command("bash", filepath.Join(program.Root(t), "cmd/demo/transcripts"), front))

	continents := func(user string) response {
		return get(front+"/continents", "Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(user+":EXAMPLE_PASSWORD")))
	}
	program.Must(t, db.sql(`INSERT INTO world.continents (continent_name) VALUES ("Zealandia")`))
	continents("ann").want(t, 200, "Africa", "Zealandia")

	if err := db.server.Stop(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	continents("bob").want(t, 503, "The continents can't be read at the moment.")
	get(front+"/readyz").want(t, 200)

	db.start(t)
	for range 4 { // the limit of 5 also covers the failed request
		continents("bob").want(t, 200, "Zealandia")
	}
	continents("bob").want(t, 429)
	if log := demo.Stderr.String(); strings.Contains(log, "demo-password") {
		t.Errorf("the log has the password:\n%s", log)
	}
}

// database is a MariaDB in a temporary directory, without a network port.
type database struct {
	options []string
	socket  string
	server  *program.Process
}

func newDatabase(t *testing.T) *database {
	t.Helper()
	me, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	db := &database{options: []string{"--no-defaults", "--user=" + me.Username, "--datadir=" + dir + "/data"}, socket: dir + "/socket"}
	program.Must(t, exec.Command("mariadb-install-db", append(db.options, "--auth-root-authentication-method=normal", "--skip-test-db", "--skip-name-resolve")...))
	db.start(t)
	return db
}

func (db *database) start(t *testing.T) {
	t.Helper()
	db.server = program.Start(t, exec.Command("mariadbd", append(db.options, "--socket="+db.socket, "--skip-networking", "--innodb-buffer-pool-size=8M")...))
	program.Await(t, func() error {
		_, err := program.Output(db.sql("SELECT 1"))
		return err
	})
}

func (db *database) sql(statements string) *exec.Cmd {
	cmd := exec.Command("mariadb", "--no-defaults", "--user=root", "--socket="+db.socket)
	cmd.Stdin = strings.NewReader(statements)
	return cmd
}
