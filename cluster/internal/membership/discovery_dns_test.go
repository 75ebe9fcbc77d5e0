package membership

import (
	"context"
	"encoding/binary"
	"net"
	"slices"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/shoal-dev/shoal/test/simnet"
)

// records are the answers of the name server in simulateNames.
var records = map[string][]dnsmessage.ResourceBody{
	"debian.test.": {&dnsmessage.AResource{A: [4]byte{127, 0, 1, 1}}},
	"api.test.": {
		&dnsmessage.AResource{A: [4]byte{10, 0, 0, 1}}, &dnsmessage.AResource{A: [4]byte{10, 0, 0, 2}},
		&dnsmessage.AAAAResource{AAAA: [16]byte{0xfd, 15: 3}},
	},
	"_gossip._tcp.api.test.": {
		&dnsmessage.SRVResource{Port: 7000, Target: dnsmessage.MustNewName("api.test.")},
		&dnsmessage.SRVResource{Port: 8000, Target: dnsmessage.MustNewName("one.test.")},
	},
	"_loop.test.": {
		&dnsmessage.SRVResource{Port: 7000, Target: dnsmessage.MustNewName("_loop.test.")},
		&dnsmessage.SRVResource{Port: 8000, Target: dnsmessage.MustNewName("one.test.")},
	},
	"one.test.":     {&dnsmessage.AResource{A: [4]byte{10, 0, 0, 9}}},
	"blocked.test.": {&dnsmessage.AResource{}, &dnsmessage.AAAAResource{}},
}

// simulateNames is simulate with a name server that answers from records.
func simulateNames(t *testing.T, f func(t *testing.T, net *simnet.Net)) {
	t.Helper()
	before := net.DefaultResolver
	defer func() { net.DefaultResolver = before }()
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go serveName(t, server)
		return client, nil
	}}
	_, _ = net.LookupHost("one.test.") // package net makes its global channels outside the simulation
	simulate(t, f)
}

// serveName answers one query after 1 ms. Messages begin with their length (RFC 1035, section
// 4.2.2).
func serveName(t *testing.T, conn net.Conn) {
	defer conn.Close()
	question := make([]byte, 1500)
	n, err := conn.Read(question)
	if err != nil {
		return
	}
	answer, err := answerOf(question[2:n])
	if err != nil {
		t.Error(err)
	}
	time.Sleep(time.Millisecond)
	_, _ = conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(answer))), answer...))
}

func answerOf(question []byte) ([]byte, error) {
	var m dnsmessage.Message
	if err := m.Unpack(question); err != nil {
		return nil, err
	}
	m.Response, m.RecursionAvailable, m.Additionals = true, true, nil
	asked := m.Questions[0]
	bodies, found := records[asked.Name.String()]
	if !found {
		m.RCode = dnsmessage.RCodeNameError
	}
	for _, body := range bodies {
		kind := dnsmessage.TypeSRV
		switch body.(type) {
		case *dnsmessage.AResource:
			kind = dnsmessage.TypeA
		case *dnsmessage.AAAAResource:
			kind = dnsmessage.TypeAAAA
		}
		if kind == asked.Type {
			m.Answers = append(m.Answers, dnsmessage.Resource{Header: dnsmessage.ResourceHeader{Name: asked.Name, Type: kind, Class: asked.Class}, Body: body})
		}
	}
	return m.Pack()
}

// A name stands for all its addresses, and for all its services.
func TestResolveNames(t *testing.T) {
	for _, tt := range []struct {
		seeds, want []string
		fails       bool
	}{
		{[]string{"api.test.:7946"}, []string{"10.0.0.1:7946", "10.0.0.2:7946", "[fd00::3]:7946"}, false},
		{[]string{"_gossip._tcp.api.test.:1"}, []string{"10.0.0.1:7000", "10.0.0.2:7000", "10.0.0.9:8000", "[fd00::3]:7000"}, false},
		{[]string{"unknown.test.:7946", "one.test.:1"}, []string{"10.0.0.9:1"}, true},
		{[]string{"_loop.test.:1"}, []string{"10.0.0.9:8000"}, true},
	} {
		simulateNames(t, func(t *testing.T, _ *simnet.Net) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			got, err := resolve(ctx, tt.seeds)
			slices.Sort(got)
			if !slices.Equal(got, tt.want) || (err != nil) != tt.fails {
				t.Errorf("resolve(%q) = %q, %v; want %q, failure %t", tt.seeds, got, err, tt.want, tt.fails)
			}
		})
	}
}

// Config.Discover uses all its time. Names in Seeds and in Advertise are resolved nevertheless.
func TestSlowDiscover(t *testing.T) {
	simulateNames(t, func(t *testing.T, net *simnet.Net) {
		a := start(t, at(net, "10.0.0.9", "a"))
		c := at(net, "10.0.0.5", "b")
		c.Seeds, c.Advertise = []string{"one.test.:7946"}, "one.test.:7000"
		c.Discover = func(ctx context.Context) ([]string, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		b := start(t, c)
		within(t, formTimeout, "b has its address", func() bool { return b.Self().Address == "10.0.0.9:7000" })
		within(t, time.Second/2, "b has met a", func() bool { return a.Roster().names() == "a b" })
	})
}

// The name server needs 1 ms, so no time may pass.
func TestStartWaitsForNoNameServer(t *testing.T) {
	simulateNames(t, func(t *testing.T, net *simnet.Net) {
		c := at(net, "10.0.0.9", "a")
		c.Seeds, c.Advertise = []string{"api.test.:7946", "_gossip._tcp.api.test.:0"}, "one.test.:7946"
		began := time.Now()
		start(t, c)
		if time.Since(began) > 0 {
			t.Errorf("the start took %v, want 0", time.Since(began))
		}
		time.Sleep(time.Second) // the name server ends
	})
}
