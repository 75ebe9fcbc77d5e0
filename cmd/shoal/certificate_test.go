package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/shoal-dev/shoal/internal/testutil/certificate"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

func overwrite(t *testing.T, path, text string) {
	t.Helper()
	setup.Must(t, os.WriteFile(path, []byte(text), 0o600))
}

func TestAllPortsFollowARenewal(t *testing.T) {
	authority := certificate.NewAuthority(t)
	trusting := func() *tls.Config {
		return &tls.Config{RootCAs: authority.Pool(), NextProtos: []string{"h2", "http/1.1"}}
	}
	first, firstKey := authority.Issue(t, "first")
	renewal := time.Now().Add(time.Minute)
	second, secondKey := authority.IssueAt(t, "second", renewal)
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

	for _, linger := range []int{0, -1} { // a balancer's checks, which end with a reset or without
		conn, err := net.Dial("tcp", log.address(t, "listen"))
		setup.Must(t, err)
		conn.(*net.TCPConn).SetLinger(linger)
		conn.Close()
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
		setup.Must(t, err)
		w.Body.Close()
		if w.StatusCode != want {
			t.Errorf("GET %s = %d, want %d", url, w.StatusCode, want)
		}
	}
	w, err := client.Get("https://" + log.address(t, "ops") + "/metrics")
	setup.Must(t, err)
	metrics, _ := io.ReadAll(w.Body)
	w.Body.Close()
	expiry := fmt.Sprint(float64(renewal.Add(24 * time.Hour).Unix()))
	if !regexp.MustCompile(`(?m)^shoal_certificate_expiry_seconds\S* ` + regexp.QuoteMeta(expiry) + `$`).Match(metrics) {
		t.Errorf("shoal_certificate_expiry_seconds isn't the second certificate's %s:\n%s", expiry, metrics)
	}
	await(t, "two warnings of plain HTTP", func() bool { return strings.Count(log.String(), "sent an HTTP request") == 2 })
	if got := strings.Count(log.String(), "handshake error"); got != 2 {
		t.Errorf("the log has %d failed handshakes, want only the 2 of plain HTTP:\n%s", got, log)
	}
	stop()
	if err := <-ended; err != nil || strings.Count(log.String(), "loaded the certificate") != 2 {
		t.Errorf("run() = %v, want nil and two certificates in the log:\n%s", err, log)
	}
}

// A wrong file stops a start, and is an error in the log of a running sidecar. Both name the file.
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
			setup.Must(t, err)
			for file, text := range map[string]string{"tls.crt": tt.chain, "tls.key": tt.key} {
				if overwrite(t, file, text); text == missing {
					os.Remove(file)
				}
			}

			if got, err := running.get(nil); err != nil || got.Leaf.Subject.CommonName != "valid" {
				t.Errorf("get() = %v, want the previous certificate", err)
			}
			_, warning, _ := strings.Cut(log.String(), "level=ERROR")
			err = run(t.Context(), []string{"-no-token", "-rules", "rules.yaml", "-tls-cert", "tls.crt", "-tls-key", "tls.key"}, io.Discard, io.Discard)
			for _, message := range []string{warning, err.Error()} {
				if !strings.Contains(message, tt.wantFile) || !strings.Contains(message, tt.want) {
					t.Errorf("the message is %q, want %q and %q in it", message, tt.wantFile, tt.want)
				}
			}
		})
	}
}

// A certificate that clients would reject replaces none that they accept.
func TestDatesOfARenewal(t *testing.T) {
	const day = 24 * time.Hour
	for _, tt := range []struct {
		name             string
		old, new, issuer time.Duration // when each is issued, for a day
		pause            time.Duration // before the handshake
		want, wantError  string
		expires          time.Duration
	}{
		{name: "valid", old: -time.Hour, want: "new", expires: day},
		{name: "its issuer expires first", issuer: -time.Hour, want: "new", expires: day - time.Hour},
		{name: "expired", new: -2 * day, want: "old", wantError: "expired at", expires: day},
		{name: "its issuer has expired", issuer: -2 * day, want: "old", wantError: "expired at", expires: day},
		{name: "too early", new: 3 * time.Hour, want: "old", wantError: "isn't valid before", expires: day},
		{name: "no longer too early", new: 3 * time.Hour, pause: 3 * time.Hour, want: "new", wantError: "isn't valid before", expires: day},
		{name: "after a start with an expired one", old: -2 * day, want: "new", wantError: "clients may reject", expires: day},
		{name: "both have expired", old: -3 * day, new: -2 * day, want: "new", wantError: "clients may reject", expires: -day},
	} {
		synctest.Test(t, func(t *testing.T) {
			authority, now, log := certificate.NewAuthority(t), time.Now(), new(output)
			old, oldKey := authority.IssueAt(t, "old", now.Add(tt.old))
			file := write(t, old+oldKey)
			files, err := loadCertificate(file, file, slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelError})))
			setup.Must(t, err)
			leaf, key := authority.IssueAt(t, "new", now.Add(tt.new))
			issuer, _ := authority.IssueAt(t, "issuer", now.Add(tt.issuer))
			overwrite(t, file, leaf+issuer+key)
			files.latest()
			time.Sleep(tt.pause)

			got := files.latest()
			if name := got.parsed.Leaf.Subject.CommonName; name != tt.want || got.expires.Sub(now) != tt.expires {
				t.Errorf("%s: latest() is the %s one, which expires after %v; want the %s one, after %v", tt.name, name, got.expires.Sub(now), tt.want, tt.expires)
			}
			if text := log.String(); !strings.Contains(text, tt.wantError) || (text == "") != (tt.wantError == "") {
				t.Errorf("%s: the errors are %q, want %q", tt.name, text, tt.wantError)
			}
		})
	}
}

// Clients accept some issuers that Go can't parse, such as one with a negative serial number.
func TestIssuerThatGoCannotParse(t *testing.T) {
	authority := certificate.NewAuthority(t)
	leaf, key := authority.Issue(t, "leaf")
	issuer, _ := pem.Decode([]byte(authority.PEM))
	const firstByteOfSerial = 15 // after the heads of two sequences, the version, and its own head
	issuer.Bytes[firstByteOfSerial] = 0x80
	if _, err := x509.ParseCertificate(issuer.Bytes); err == nil {
		t.Fatal("ParseCertificate() accepts the issuer, want an error")
	}
	pair, err := parseKeyPair(append([]byte(leaf), pem.EncodeToMemory(issuer)...), []byte(key))
	setup.Must(t, err)
	if got := len(pair.parsed.Certificate); got != 2 {
		t.Errorf("the chain has %d certificates, want 2", got)
	}
}

func TestCertificateAndKeyInOneFile(t *testing.T) {
	authority := certificate.NewAuthority(t)
	leaf, key := authority.Issue(t, "leaf")
	file := filepath.Join(t.TempDir(), "tls.pem")
	overwrite(t, file, strings.ReplaceAll(key+leaf+authority.PEM, "\n", "\r\n"))
	files, err := loadCertificate(file, file, slog.New(slog.DiscardHandler))
	setup.Must(t, err)
	if got, _ := files.get(nil); len(got.Certificate) != 2 {
		t.Errorf("the chain has %d certificates, want 2", len(got.Certificate))
	}
}
