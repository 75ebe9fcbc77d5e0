package main

import (
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"testing/synctest"
)

func TestBadSnapshotSettings(t *testing.T) {
	for _, tt := range []struct{ location, namespace, want string }{
		{"mysql://ann:hunter2@db/app", "", "no valid PostgreSQL URL"},
		{"postgres://ann:hunter2%@db/app", "", "percent-encoded"},
		{"postgres://ann:hunter2@db/app?sslmode=perhaps", "", "sslmode"},
		{"postgres://ann:hunter2@db/app", "ä", "namespace"},
		{"/var/lib/shoal", "api", "has no effect"},
	} {
		t.Setenv(snapshotsVariable, tt.location)
		t.Setenv(namespaceVariable, tt.namespace)
		_, _, err := clusterConfig(t.Context())
		if err == nil || !strings.Contains(err.Error(), tt.want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v, want %q and no password", tt.location, err, tt.want)
		}
	}
}

func TestSilentDatabaseTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := net.Pipe()
		conn := timedConn{client}
		defer conn.Close()
		go io.Copy(io.Discard, server)
		if _, err := conn.Write([]byte("a query")); err != nil {
			t.Fatal(err)
		}
		if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Error(err)
		}
	})
}
