package atlas

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
)

func ExampleEmbedded() {
	names, err := Embedded(context.Background())
	fmt.Println(len(names), names[0], err)
	// Output: 7 Africa <nil>
}

// The table in the program and continents.sql have the same names.
func TestEmbeddedEqualsTable(t *testing.T) {
	names, err := Embedded(t.Context())
	if err != nil || !slices.IsSorted(names) {
		t.Fatalf("Embedded() = %q, %v; want sorted names", names, err)
	}
	script, err := os.ReadFile("continents.sql")
	if err != nil {
		t.Fatal(err)
	}
	if want := "('" + strings.Join(names, "'), ('") + "');\n"; !strings.HasSuffix(string(script), want) {
		t.Errorf("continents.sql doesn't end with %s", want)
	}
}

// An invalid data source name is an error without the password.
func TestOpenErrors(t *testing.T) {
	for _, dsn := range []string{"nonsense", "user:hunter2/db", "user:hunter2@tcp(host:3306", "user:hunter2@tcp(host:3306)/", "user:hunter2@udpx(host)/db?timeout=x", "mysql://user:hunter2@host/db"} {
		db, err := Open(dsn, slog.New(slog.DiscardHandler))
		if err == nil {
			db.Close()
			t.Errorf("Open(%q) succeeded, want an error", dsn)
		} else if strings.Contains(err.Error(), "hunter2") || !strings.Contains(err.Error(), "want user:password@") {
			t.Errorf("Open(%q) = %v, want an error that shows the syntax but not the password", dsn, err)
		}
	}
}

func TestUnreachableDatabase(t *testing.T) {
	db, err := Open("user:hunter2@tcp(127.0.0.1:1)/world", slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if names, err := db.List(t.Context()); err == nil || strings.Contains(err.Error(), "hunter2") || names != nil {
			t.Errorf("List() = %v, %v; want no names, and an error without the password", names, err)
		}
	}
	if err := db.Close(); err != nil {
		t.Error(err)
	}
}

// List returns at the end of the context, even if the database never answers.
func TestSilentDatabase(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close() // the operating system accepts the connection
	db, err := Open("user@tcp("+l.Addr().String()+")/world", slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if names, err := db.List(ctx); err == nil {
		t.Errorf("List(canceled context) = %v, want an error", names)
	}
}
