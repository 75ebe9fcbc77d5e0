package port

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/shoal-dev/shoal/internal/testutil/golden"
)

const goldenSecret = "a secret only for the golden files"

// Replicas of two releases with one secret derive the same keys.
func TestGoldenKeys(t *testing.T) {
	var text []byte
	for _, secret := range [][]byte{[]byte(goldenSecret), nil} {
		k := deriveKeys(secret, "test")
		text = fmt.Appendf(text, "secret %q\ndatagrams %x\nhello %x\nauthority %x\n", secret, k.datagrams, k.hello, k.authority.Public())
	}
	golden.Same(t, "keys.txt", text)
}

// Simulated time always begins at the same moment, so the datagram stays fresh.
func TestGoldenDatagram(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sender, receiver := newPort(t, 1, []byte(goldenSecret)), newPort(t, 2, []byte(goldenSecret))
		message, err := receiver.openDatagram(golden.Read(t, "datagram.bin", sender.sealFor(2, []byte("alive"))))
		if string(message) != "alive" || err != nil {
			t.Errorf("openDatagram(datagram.bin) = %q, %v; want alive, nil", message, err)
		}
	})
}

// The tag of a hello depends on the random keys of its connection. So the file has the hello for a
// connection whose channel binding is all zeros.
func TestGoldenHello(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const incarnation = 0x0102030405060708
		receiver, sender := newPort(t, 1, []byte(goldenSecret)), newPort(t, incarnation, []byte(goldenSecret))
		client, _ := handshake(t, receiver, sender)
		sent := make([]byte, helloBytes)
		if _, err := io.ReadFull(client.Conn, sent); err != nil {
			t.Fatal(err)
		}
		state := client.ConnectionState()
		binding, err := state.ExportKeyingMaterial("EXPORTER-Channel-Binding", nil, 32)
		if err != nil {
			t.Fatal(err)
		}
		bind := func(hello, binding []byte) []byte {
			said := hello[:len(hello)-tagBytes]
			return slices.Concat(said, mac(sender.keys[0].hello, slices.Concat(binding, said))[:tagBytes])
		}
		if want := bind(sent, binding); !bytes.Equal(sent, want) {
			t.Errorf("the tag has changed: got %x, want %x", sent, want)
		}
		frozen := golden.Same(t, "hello.bin", bind(sent, make([]byte, len(binding))))
		if err := client.verifyHello(bind(frozen, binding)); err != nil {
			t.Fatal(err)
		}
		if ahead := receiver.remoteOf(incarnation).clockOffset; ahead != 0 {
			t.Errorf("the sender's clock is read as %d ms ahead", ahead)
		}
	})
}

// TLS refuses a connection unless both ends have the same name for its protocol.
func TestGoldenProtocols(t *testing.T) {
	golden.Same(t, "protocols.txt", fmt.Appendf(nil, "requests %s\ngossip %s\n", protocolRequests, protocolGossip))
}
