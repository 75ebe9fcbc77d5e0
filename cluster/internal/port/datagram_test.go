package port

import (
	"bytes"
	"crypto/tls"
	"testing"
	"time"
)

// newPort returns a Port without sockets.
func newPort(t testing.TB, incarnation uint64, secret []byte) *Port {
	k := deriveKeys(secret, "test")
	own, err := newCertificate([]keys{k})
	if err != nil {
		t.Fatal(err)
	}
	return &Port{
		config: Config{Incarnation: incarnation}, opened: time.Now(), epoch: time.Now(),
		keys: []keys{k}, datagramCipher: k.datagramKey(incarnation), defaultTLS: own, remotes: map[uint64]remote{},
	}
}

// A datagram opens only as a whole, only at the receiver, and only for some seconds.
func TestDatagrams(t *testing.T) {
	simulate(t, func(s *simulation) {
		a, b := newPort(t, 1, ours), newPort(t, 2, ours)
		message := []byte("alive")
		sealed := a.sealFor(2, message)
		expect := func(what string, p *Port, datagram []byte, want bool) {
			t.Helper()
			if got, err := p.openDatagram(datagram); (err == nil) != want || want && !bytes.Equal(got, message) {
				t.Errorf("%s: openDatagram() = %q, %v; want success %t", what, got, err, want)
			}
		}
		if len(sealed) != len(message)+Overhead || bytes.Contains(sealed, message) {
			t.Errorf("sealFor() = %d bytes, %x; want %d bytes without the plaintext", len(sealed), sealed, len(message)+Overhead)
		}
		expect("a datagram", b, sealed, true)
		expect("sent back", a, sealed, false)
		expect("sent to another replica", newPort(t, 3, ours), sealed, false)
		expect("with another secret", newPort(t, 2, theirs), sealed, false)
		for i := range 8 * len(sealed) {
			bent := bytes.Clone(sealed)
			bent[i/8] ^= 1 << (i % 8)
			expect("a wrong bit", b, bent, false)
		}
		for end := range sealed {
			expect("cut short", b, sealed[:end], false)
		}
		expect("too long", b, append(bytes.Clone(sealed), 0), false)
		time.Sleep(maxDatagramAge)
		expect("as old as allowed", b, sealed, true)
		time.Sleep(time.Millisecond)
		expect("too old", b, sealed, false)
		expect("too old, after a restart", newPort(t, 2, ours), sealed, false)
		b.updateRemote(1, func(r *remote) { r.clockOffset = -2*maxDatagramAge.Milliseconds() - 2 })
		expect("from the future", b, sealed, false)
	})
}

// A Port forgets silent replicas when there are too many, and then learns their keys and clocks again.
func TestManyRemotes(t *testing.T) {
	p := newPort(t, 1, ours)
	const live = 1 << 60
	p.updateRemote(live, func(r *remote) { r.lastHello = time.Now() })
	for i := range uint64(3 * maxRemotes) {
		p.updateRemote(i, func(r *remote) { r.clockOffset = int64(i) })
		if len(p.remotes) > maxRemotes {
			t.Fatalf("len(remotes) = %d, want at most %d", len(p.remotes), maxRemotes)
		}
	}
	if !p.hasMet(live) {
		t.Error("the replica that was heard last is forgotten")
	}
	if _, err := p.openDatagram(newPort(t, 2, ours).sealFor(1, nil)); err != nil {
		t.Error("a datagram wasn't opened")
	}
}

// FuzzDatagram changes a valid datagram, and tries bytes that have nothing to do with a datagram.
func FuzzDatagram(f *testing.F) {
	a, b := newPort(f, 1, ours), newPort(f, 2, ours)
	f.Add([]byte{}, uint16(0), uint16(0))
	f.Add([]byte{1}, uint16(0), uint16(0))
	f.Add(make([]byte, Overhead), uint16(9), uint16(1))
	f.Fuzz(func(t *testing.T, change []byte, at, cut uint16) {
		sealed := a.sealFor(2, []byte("alive"))
		changed := bytes.Clone(sealed[:len(sealed)-int(cut)%len(sealed)])
		for i, c := range change {
			changed[(int(at)+i)%len(changed)] ^= c
		}
		for _, d := range [][]byte{changed, change, append(bytes.Clone(sealed), change...)} {
			if _, err := b.openDatagram(d); (err == nil) != bytes.Equal(d, sealed) {
				t.Errorf("openDatagram(%x) = %v, want nil exactly if the datagram is unchanged", d, err)
			}
		}
	})
}

func BenchmarkDatagram(b *testing.B) {
	from, to := newPort(b, 1, ours), newPort(b, 2, ours)
	message := make([]byte, 100)
	sealed := from.sealFor(2, message)
	b.Run("seal", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			from.sealFor(2, message)
		}
	})
	b.Run("open", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			to.openDatagram(sealed)
		}
	})
	b.Run("of a stranger", func(b *testing.B) {
		b.ReportAllocs()
		sealed := newPort(b, 3, theirs).sealFor(2, message)
		for b.Loop() {
			to.openDatagram(sealed)
		}
	})
}

// A recorded datagram for one member means nothing to another, and under Config.TLS a replica whose
// certificate is no longer accepted can't stay a member by datagrams.
func TestDatagramsOfKnownReplicas(t *testing.T) {
	simulate(t, func(*simulation) {
		a, b := newPort(t, 1, ours), newPort(t, 2, ours)
		b.config.TLS = new(tls.Config)
		for _, other := range []uint64{1, 3} {
			b.updateRemote(other, func(r *remote) { r.lastHello = time.Now() })
		}
		if _, err := b.openDatagram(a.sealFor(3, nil)); err != errInvalidDatagram {
			t.Errorf("openDatagram(for another member) = %v, want errInvalidDatagram", err)
		}
		time.Sleep(maxConnAge)
		if _, err := b.openDatagram(a.sealFor(2, nil)); err != nil {
			t.Errorf("openDatagram() while the connection lasts = %v, want nil", err)
		}
		time.Sleep(maxDatagramAge + time.Second)
		if _, err := b.openDatagram(a.sealFor(2, nil)); err != errInvalidDatagram {
			t.Errorf("openDatagram() without a new connection = %v, want errInvalidDatagram", err)
		}
	})
}
