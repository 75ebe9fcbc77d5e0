// Package dnstest gives a test in simulated time its own name server:
//
//	dnstest.Run(t, func(t *testing.T, dns *dnstest.Server) {
//		dns.SetHost("api.test.", "10.0.0.1", "10.0.0.2")
//		dns.SetDelay("api.test.", 5*time.Second)
//		...
//	})
//
// End each name with a dot. Then the machine's resolv.conf affects neither the answers nor their
// timing.
package dnstest

import (
	"cmp"
	"context"
	"encoding/binary"
	"net"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/dns/dnsmessage"
)

// Silent is the delay of a name that gets no answer during a test.
const Silent = time.Hour

// Server answers the queries of net.DefaultResolver. It is safe for concurrent use.
type Server struct {
	t *testing.T

	mu      sync.Mutex
	records map[string]recordsByType
	delays  map[string]time.Duration
	failing map[string]bool
	lookups map[string]int
}

type recordsByType map[dnsmessage.Type][]dnsmessage.ResourceBody

// Run is synctest.Test with a name server. It replaces net.DefaultResolver, so the test must not be
// parallel.
func Run(t *testing.T, f func(*testing.T, *Server)) {
	t.Helper()
	before := net.DefaultResolver
	defer func() { net.DefaultResolver = before }()
	install(t)
	_, _ = net.LookupHost("first.test.") // package net must make its global channels outside the simulation
	synctest.Test(t, func(t *testing.T) { f(t, install(t)) })
}

func install(t *testing.T) *Server {
	s := &Server{t: t, records: map[string]recordsByType{}, delays: map[string]time.Duration{}, failing: map[string]bool{}, lookups: map[string]int{}}
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go s.serve(server)
		return connWithoutDeadline{client}, nil
	}}
	return s
}

// connWithoutDeadline ignores the timeout in resolv.conf.
type connWithoutDeadline struct{ net.Conn }

func (connWithoutDeadline) SetDeadline(time.Time) error { return nil }

// SetHost replaces the records of a name with A and AAAA records.
func (s *Server) SetHost(name string, ips ...string) {
	records := recordsByType{}
	for _, text := range ips {
		if ip := netip.MustParseAddr(text); ip.Is4() {
			records[dnsmessage.TypeA] = append(records[dnsmessage.TypeA], &dnsmessage.AResource{A: ip.As4()})
		} else {
			records[dnsmessage.TypeAAAA] = append(records[dnsmessage.TypeAAAA], &dnsmessage.AAAAResource{AAAA: ip.As16()})
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.records[name] = records
}

// SetService replaces the records of a name with an SRV record for each target.
func (s *Server) SetService(name string, portByTarget map[string]uint16) {
	var records []dnsmessage.ResourceBody
	for target, port := range portByTarget {
		records = append(records, &dnsmessage.SRVResource{Target: dnsmessage.MustNewName(target), Port: port})
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.records[name] = recordsByType{dnsmessage.TypeSRV: records}
}

// SetDelay sets how long later lookups of a name take. The default is 1 ms. An answer has the
// records from the start of its lookup.
func (s *Server) SetDelay(name string, delay time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.delays[name] = delay
}

// SetFailing sets whether later lookups of a name get the answer SERVFAIL.
func (s *Server) SetFailing(name string, isFailing bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failing[name] = isFailing
}

// Lookups returns how many lookups of a name have started.
func (s *Server) Lookups(name string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lookups[name]
}

// serve answers one query. Messages begin with their length (RFC 1035, section 4.2.2).
func (s *Server) serve(conn net.Conn) {
	defer conn.Close()
	packed := make([]byte, 1500)
	n, err := conn.Read(packed)
	if err != nil {
		return
	}
	var query dnsmessage.Message
	if err := query.Unpack(packed[2:n]); err != nil {
		s.t.Error(err)
		return
	}
	response, delay := s.answer(query)
	if packed, err = response.Pack(); err != nil {
		s.t.Error(err)
		return
	}
	select {
	case <-time.After(delay):
	case <-s.t.Context().Done():
	}
	_, _ = conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(packed))), packed...))
}

func (s *Server) answer(query dnsmessage.Message) (response dnsmessage.Message, delay time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	question := query.Questions[0]
	name := question.Name.String()
	response.Header = dnsmessage.Header{ID: query.ID, Response: true, RecursionAvailable: true}
	response.Questions = query.Questions
	if s.records[name] == nil {
		response.RCode = dnsmessage.RCodeNameError
	}
	for _, body := range s.records[name][question.Type] {
		header := dnsmessage.ResourceHeader{Name: question.Name, Class: question.Class}
		response.Answers = append(response.Answers, dnsmessage.Resource{Header: header, Body: body})
	}
	if s.failing[name] {
		response.RCode, response.Answers = dnsmessage.RCodeServerFailure, nil
	}
	// The lookup of a host sends two queries, and resolv.conf says whether they overlap. So delay and
	// count only one of them.
	if question.Type == dnsmessage.TypeAAAA {
		return response, 0
	}
	s.lookups[name]++
	return response, cmp.Or(s.delays[name], time.Millisecond)
}
