//go:build programs

package demo

import (
	"encoding/base64"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// The continents come from a real MariaDB. The test needs mariadb-server.
func TestContinentsFromMariaDB(t *testing.T) {
	t.Parallel()
	db := newDatabase(t)
	table, err := os.ReadFile(filepath.Join(program.Root(t), "cmd/demo/atlas/continents.sql"))
	if err != nil {
		t.Fatal(err)
	}
	program.Must(t, db.sql(`CREATE DATABASE world; CREATE USER demo IDENTIFIED BY "demo-password";
		GRANT SELECT ON world.* TO demo; USE world;`+"\n"+string(table)))
	program.Must(t, db.sql(`INSERT INTO world.continents (continent_name) VALUES ("Zealandia")`))
	_, front := startDemo(t, program.BuildDemo(t), "DEMO_MYSQL=demo:demo-password@unix("+db.socket+")/world")

	credentials := base64.StdEncoding.EncodeToString([]byte("ann:EXAMPLE_PASSWORD"))
	get(front+"/continents", "Authorization", "Basic "+credentials).want(t, 200, "Africa", "Zealandia")
}

// database is a MariaDB in a temporary directory, without a network port.
type database struct{ socket string }

func newDatabase(t *testing.T) database {
	t.Helper()
	me, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	db := database{socket: dir + "/socket"}
	options := []string{"--no-defaults", "--user=" + me.Username, "--datadir=" + dir + "/data"}
	program.Must(t, exec.Command("mariadb-install-db", append(options, "--auth-root-authentication-method=normal", "--skip-test-db", "--skip-name-resolve")...))
	program.Start(t, exec.Command("mariadbd", append(options, "--socket="+db.socket, "--skip-networking", "--innodb-buffer-pool-size=8M")...))
	program.Await(t, func() error {
		_, err := program.Output(db.sql("SELECT 1"))
		return err
	})
	return db
}

func (db database) sql(statements string) *exec.Cmd {
	cmd := exec.Command("mariadb", "--no-defaults", "--user=root", "--socket="+db.socket)
	cmd.Stdin = strings.NewReader(statements)
	return cmd
}
