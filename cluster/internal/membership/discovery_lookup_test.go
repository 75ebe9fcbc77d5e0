package membership

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/usercode"
	"github.com/shoal-dev/shoal/internal/testutil/dnstest"
	"github.com/shoal-dev/shoal/test/simnet"
)

// newLookupOwner returns a Membership that can find seeds, but has no port and doesn't search.
func newLookupOwner(t *testing.T) *Membership {
	m := &Membership{ctx: t.Context(), known: new(memberTable), discoverCalls: usercode.Calls{Max: maxDiscoverCalls}}
	m.config.Go = func(_ string, f func()) { go f() }
	m.dns, m.discoverLookups = newResolver(m), newLookups(m, discoverTimeout, m.callDiscover)
	t.Cleanup(m.wg.Wait)
	return m
}

// Each lookup takes 5 s, and the name has another address for each search.
func TestLookupOutlastsTheWait(t *testing.T) {
	dnstest.Run(t, func(t *testing.T, dns *dnstest.Server) {
		const s = time.Second
		dns.SetDelay("api.test.", 5*s)
		m, began := newLookupOwner(t), time.Now()
		for i, tt := range []struct {
			from, until time.Duration
			want        []string
			wantErr     error
		}{
			{0, 2 * s, nil, errUnanswered},
			{2 * s, 4 * s, nil, errUnanswered},
			{4 * s, 5 * s, []string{"10.0.0.1:1"}, nil},   // the answer comes during the wait
			{6 * s, 8 * s, []string{"10.0.0.1:1"}, nil},   // the second lookup is running
			{20 * s, 20 * s, []string{"10.0.0.4:1"}, nil}, // its answer came between two searches
		} {
			time.Sleep(tt.from - time.Since(began))
			dns.SetHost("api.test.", fmt.Sprint("10.0.0.", i+1))
			got, err := m.dns.resolve(t.Context(), []string{"api.test.:1"})
			m.dns.forgetUnused()
			if !slices.Equal(got, tt.want) || !errors.Is(err, tt.wantErr) || time.Since(began) != tt.until {
				t.Errorf("resolve() from %v = %q, %v at %v; want %q, %v at %v", tt.from, got, err, time.Since(began), tt.want, tt.wantErr, tt.until)
			}
		}
	})
}

// The searches start no second lookup beside a hung one, but replace it after dnsTimeout.
func TestHungLookupIsReplaced(t *testing.T) {
	for _, name := range []string{"api.test.", "_gossip._tcp.api.test."} {
		dnstest.Run(t, func(t *testing.T, dns *dnstest.Server) {
			dns.SetDelay(name, dnstest.Silent)
			m := newLookupOwner(t)
			for range 40 { // for 80 s
				if _, err := m.dns.resolve(t.Context(), []string{name + ":1", name + ":2"}); !errors.Is(err, errUnanswered) {
					t.Fatalf("resolve(%s) = %v, want %v", name, err, errUnanswered)
				}
			}
			if got := dns.Lookups(name); got != 2 {
				t.Errorf("Lookups(%s) = %d, want 2", name, got)
			}
		})
	}
}

// Discover returns new names each time.
func TestUnusedNamesAreForgotten(t *testing.T) {
	simulateNames(t, func(t *testing.T, net *simnet.Net) {
		c, calls := at(net, "10.0.0.1", "a"), 0
		c.Discover = func(context.Context) ([]string, error) {
			calls++
			return []string{fmt.Sprintf("host%d.test.:1", calls), fmt.Sprintf("_service%d.test.:1", calls)}, nil
		}
		m := start(t, c)
		time.Sleep(time.Minute)
		m.Close()
		if kept := len(m.dns.hosts.byName) + len(m.dns.services.byName); kept > 4 {
			t.Errorf("%d names are kept, want at most the 4 of the last two searches", kept)
		}
	})
}

func TestIsUnanswered(t *testing.T) {
	const quick, slow = time.Millisecond, 10 * time.Second
	for _, tt := range []struct {
		err  error
		took time.Duration
		want bool
	}{
		{nil, slow, false},
		{errors.New("access denied"), slow, false},
		{&net.DNSError{Err: "no such host", IsNotFound: true}, slow, false},
		{&net.DNSError{Err: "server misbehaving", IsTemporary: true}, quick, false},
		{&net.DNSError{Err: "Temporary failure in name resolution", IsTemporary: true}, slow, true},
		{&net.DNSError{Err: "i/o timeout", IsTimeout: true, IsTemporary: true}, time.Second, true},
		{fmt.Errorf("listing tasks: %w", context.DeadlineExceeded), slow, true},
	} {
		if got := isUnanswered(tt.err, tt.took); got != tt.want {
			t.Errorf("isUnanswered(%v, %v) = %t, want %t", tt.err, tt.took, got, tt.want)
		}
	}
}
