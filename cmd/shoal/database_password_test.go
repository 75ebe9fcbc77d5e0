package main

import (
	"crypto/tls"
	"encoding/pem"
	"errors"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

func TestPasswordGoesOnlyToTrustedServers(t *testing.T) {
	https := httptest.NewTLSServer(nil) // only for its certificate, which names 127.0.0.1
	https.Close()
	ca := filepath.Join(t.TempDir(), "ca.pem")
	setup.Must(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: https.Certificate().Raw}), 0o600))
	clear, md5 := &pgproto3.AuthenticationCleartextPassword{}, &pgproto3.AuthenticationMD5Password{}
	scram := &pgproto3.AuthenticationSASL{AuthMechanisms: []string{"SCRAM-SHA-256"}}
	for _, tt := range []struct {
		request          pgproto3.BackendMessage
		query, pgSSLMode string
		wantAnswer       bool
	}{
		{clear, "", "", false},
		{md5, "", "", false},
		{md5, "sslmode=&application_name=shoal", "", false},
		{scram, "", "", true},
		{md5, "sslmode=require", "", true},
		{md5, "", "require", true},
		{md5, "require_auth=md5", "", true},
		{clear, "sslrootcert=" + ca, "", true},
		{clear, "sslmode=verify-full&sslrootcert=" + ca, "", true},
	} {
		server := startImpostor(t, &tls.Config{Certificates: https.TLS.Certificates}, tt.request)
		t.Setenv("PGSSLMODE", tt.pgSSLMode)
		t.Setenv(snapshotsVariable, "postgres://ann:hunter2@"+server.Addr().String()+"/app?"+tt.query)
		_, release, err := clusterConfig(t.Context())
		if err == nil {
			release()
		}
		server.stop()
		if server.gotAnswer.Load() != tt.wantAnswer || errors.Is(err, errWeakAuth) == tt.wantAnswer {
			t.Errorf("%T with %q and PGSSLMODE=%q: answered %t, error %v; want answered %t, and errWeakAuth otherwise",
				tt.request, tt.query, tt.pgSSLMode, server.gotAnswer.Load(), err, tt.wantAnswer)
		}
	}
}

// impostor asks each client for its password, and then hangs up.
type impostor struct {
	net.Listener
	gotAnswer atomic.Bool
	serving   sync.WaitGroup
}

func startImpostor(t *testing.T, config *tls.Config, request pgproto3.BackendMessage) *impostor {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	setup.Must(t, err)
	s := &impostor{Listener: listener}
	s.serving.Go(func() {
		for conn, err := s.Accept(); err == nil; conn, err = s.Accept() {
			s.ask(conn, config, request)
		}
	})
	return s
}

func (s *impostor) ask(conn net.Conn, config *tls.Config, request pgproto3.BackendMessage) {
	defer conn.Close()
	if _, err := pgproto3.NewBackend(conn, conn).ReceiveStartupMessage(); err != nil { // the request for TLS
		return
	}
	_, _ = conn.Write([]byte("S"))
	encrypted := tls.Server(conn, config)
	backend := pgproto3.NewBackend(encrypted, encrypted)
	if _, err := backend.ReceiveStartupMessage(); err != nil {
		return
	}
	backend.Send(request)
	_ = backend.Flush()
	var kind [1]byte
	if _, err := encrypted.Read(kind[:]); err == nil && kind[0] == 'p' {
		s.gotAnswer.Store(true)
	}
}

func (s *impostor) stop() {
	s.Close()
	s.serving.Wait()
}
