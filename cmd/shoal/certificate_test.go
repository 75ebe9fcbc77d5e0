package main

import (
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc/credentials"

	"github.com/shoal-dev/shoal/internal/testutil/certificate"
)

func overwrite(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestAllPortsFollowARenewal(t *testing.T) {
	authority := certificate.NewAuthority(t)
	trusting := func() *tls.Config {
		return &tls.Config{RootCAs: authority.Pool(), NextProtos: []string{"h2", "http/1.1"}}
	}
	first, firstKey := authority.Issue(t, "first")
	second, secondKey := authority.Issue(t, "second")
	certificateFile, keyFile := write(t, first), write(t, firstKey)

	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	log, ended := new(output), make(chan error, 1)
	args := []string{
		"-no-token", "-rules", rulesOfTheDocs(t), "-tls-cert", certificateFile, "-tls-key", keyFile,
		"-listen", "127.0.0.1:0", "-ops", "127.0.0.1:0", "-envoy", "127.0.0.1:0",
	}
	go func() { ended <- run(ctx, args, io.Discard, log) }()

	for _, step := range []struct {
		name, file, text string
		want             string
	}{
		{"the start", keyFile, firstKey, "first"},
		{"an empty key", keyFile, "", "first"},
		{"a new certificate without its key", certificateFile, second, "first"},
		{"the new key", keyFile, secondKey, "second"},
	} {
		log.address(t, "envoy") // the sidecar has started
		overwrite(t, step.file, step.text)
		for flag, protocol := range map[string]string{"listen": "http/1.1", "ops": "http/1.1", "envoy": "h2"} {
			conn, err := tls.Dial("tcp", log.address(t, flag), trusting())
			if err != nil {
				t.Fatalf("after %s, the handshake with -%s failed: %v", step.name, flag, err)
			}
			state := conn.ConnectionState()
			conn.Close()
			if got := state.PeerCertificates[0].Subject.CommonName; got != step.want || state.NegotiatedProtocol != protocol {
				t.Errorf("after %s, -%s offers %s with the %s certificate, want %s with the %s", step.name, flag, state.NegotiatedProtocol, got, protocol, step.want)
			}
		}
	}

	askEnvoy(t, log.address(t, "envoy"), credentials.NewTLS(trusting()))
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: trusting(), DisableKeepAlives: true}}
	for url, want := range map[string]int{
		"https://" + log.address(t, "listen") + "/openapi.yaml": http.StatusOK,
		"https://" + log.address(t, "ops") + "/healthz":         http.StatusOK,
		"http://" + log.address(t, "listen") + "/openapi.yaml":  http.StatusBadRequest,
		"http://" + log.address(t, "ops") + "/healthz":          http.StatusBadRequest,
	} {
		w, err := client.Get(url)
		if err != nil {
			t.Fatal(err)
		}
		w.Body.Close()
		if w.StatusCode != want {
			t.Errorf("GET %s = %d, want %d", url, w.StatusCode, want)
		}
	}
	stop()
	if err := <-ended; err != nil || strings.Count(log.String(), "loaded the certificate") != 2 {
		t.Errorf("run() = %v, want nil and two certificates in the log:\n%s", err, log)
	}
}

// A wrong file stops a start, and is a warning in a running sidecar. Both name the file.
func TestWrongCertificateFiles(t *testing.T) {
	authority := certificate.NewAuthority(t)
	chain, key := authority.Issue(t, "valid")
	_, otherKey := authority.Issue(t, "other")
	const missing = "no file"
	for _, tt := range []struct{ name, chain, key, wantFile, want string }{
		{"no certificate", missing, key, "tls.crt", "-tls-cert: open"},
		{"no key", chain, missing, "tls.key", "-tls-key: open"},
		{"an empty certificate", "", key, "tls.crt", "PEM data in certificate"},
		{"an empty key", chain, "", "tls.key", "PEM data in key"},
		{"swapped files", key, chain, "tls.crt", "may have been switched"},
		{"another key", chain, otherKey, "tls.key", "does not match"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			overwrite(t, "tls.crt", chain)
			overwrite(t, "tls.key", key)
			log := new(output)
			running, err := loadCertificate("tls.crt", "tls.key", slog.New(slog.NewTextHandler(log, nil)))
			if err != nil {
				t.Fatal(err)
			}
			for file, text := range map[string]string{"tls.crt": tt.chain, "tls.key": tt.key} {
				if overwrite(t, file, text); text == missing {
					os.Remove(file)
				}
			}

			if got, err := running.get(nil); err != nil || got.Leaf.Subject.CommonName != "valid" {
				t.Errorf("get() = %v, want the previous certificate", err)
			}
			_, warning, _ := strings.Cut(log.String(), "level=WARN")
			err = run(t.Context(), []string{"-no-token", "-rules", "rules.yaml", "-tls-cert", "tls.crt", "-tls-key", "tls.key"}, io.Discard, io.Discard)
			for _, message := range []string{warning, err.Error()} {
				if !strings.Contains(message, tt.wantFile) || !strings.Contains(message, tt.want) {
					t.Errorf("the message is %q, want %q and %q in it", message, tt.wantFile, tt.want)
				}
			}
		})
	}
}

func TestCertificateAndKeyInOneFile(t *testing.T) {
	authority := certificate.NewAuthority(t)
	leaf, key := authority.Issue(t, "leaf")
	file := filepath.Join(t.TempDir(), "tls.pem")
	overwrite(t, file, strings.ReplaceAll(key+leaf+authority.PEM, "\n", "\r\n"))
	files, err := loadCertificate(file, file, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if got, _ := files.get(nil); len(got.Certificate) != 2 {
		t.Errorf("the chain has %d certificates, want 2", len(got.Certificate))
	}
}
