//go:build root

package hosts

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/test/processes/replica"
)

// testAddresses starts the replicas on hosts with unusual addresses. The replicas must find each
// other, or count alone.
func (l *testbed) testAddresses(t *testing.T) {
	for _, tt := range []struct {
		name    string
		config  func(h *host) replica.Config
		address string        // of the first replica for the others; "" if each replica counts alone
		change  func(*host)   // the host, before the start
		later   func([]*host) // 2 s after the start
	}{
		{
			// Each host has another address that is the same everywhere, as with Docker.
			name:   "two interfaces, and names that are known 2 s after the start",
			config: func(*host) replica.Config { return replica.Config{Bind: "[::]" + port, Seeds: []string{"api.test"}} },
			change: func(h *host) {
				h.addInterface("172.17.0.1/16")
				h.setNames("")
			},
			later: func(hs []*host) {
				for _, h := range hs {
					h.setNames("10.77.0.1 api.test\n10.77.0.2 api.test\n10.77.0.3 api.test\n10.77.0.4 api.test\n10.77.0.5 api.test\n")
				}
			},
			address: "10.77.0.1:7946",
		}, {
			name: "IPv6",
			config: func(h *host) replica.Config {
				return replica.Config{Bind: port, Advertise: h.v6(), Seeds: []string{l.hosts[0].v6(), l.hosts[1].v6()}}
			},
			change:  func(h *host) { l.must("", "ip", "-n", h.ns, "addr", "add", h.v6()+"/64", "dev", "eth0", "nodad") },
			address: "[fd77::1]:7946",
		}, {
			name: "another port outside, and a name in Advertise",
			config: func(h *host) replica.Config {
				return replica.Config{Bind: port, Advertise: h.name + ".test:30946", Seeds: []string{"10.77.0.1:30946"}}
			},
			change: func(h *host) {
				h.setNames(h.ip + " " + h.name + ".test\n")
				h.rules("add table ip n", "add chain ip n pre { type nat hook prerouting priority -100; }",
					"add rule ip n pre tcp dport 30946 redirect to :7946", "add rule ip n pre udp dport 30946 redirect to :7946")
			},
			address: "10.77.0.1:30946",
		}, {
			name:   "a public address only, and a silent name server",
			config: func(*host) replica.Config { return replica.Config{Bind: "0.0.0.0" + port, Seeds: manyNames} },
			change: func(h *host) {
				h.setNames("")
				l.must("", "ip", "-n", h.ns, "link", "set", "eth0", "down")
				h.addInterface("198.51.100.7/24")
				l.must("", "ip", "-n", h.ns, "route", "add", "default", "via", "198.51.100.1")
			},
		}, {
			name:   "no network",
			config: func(*host) replica.Config { return replica.Config{Bind: "0.0.0.0" + port, Seeds: manyNames} },
			change: func(h *host) { l.must("", "ip", "-n", h.ns, "link", "set", "eth0", "down") },
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			l.T = t
			l.killAll()
			for _, h := range l.hosts {
				l.must("", "ip", "-n", h.ns, "link", "del", "eth0")
				l.must("", "ip", "netns", "del", h.ns)
			}
			for i := range l.hosts {
				l.hosts[i] = l.newHost(i + 1)
			}
			for _, h := range l.hosts {
				tt.change(h)
				h.config = tt.config(h)
			}
			began := clock()
			l.startAll(l.hosts)
			if took := clock() - began; took > 3*time.Second {
				t.Errorf("the start took %v, want at most 3s", took)
			}
			if tt.later != nil {
				time.Sleep(2 * time.Second)
				tt.later(l.hosts)
			}
			if tt.address == "" {
				l.checkAlone()
				return
			}
			l.settle()
			if m := l.states()[4].Status.Members; !slices.ContainsFunc(m, func(m cluster.Member) bool { return m.Address == tt.address }) {
				t.Errorf("no member has the address %s: %+v", tt.address, m)
			}
		})
		l.T = t
	}
}

// checkAlone checks that each replica becomes a cluster of its own, with a usable address.
func (l *testbed) checkAlone() {
	for _, p := range l.processes() {
		l.check(replica.Await(replica.Settled, p))
	}
	for _, s := range l.states() {
		if address := s.Status.Members[0].Address; strings.HasPrefix(address, "0.0.0.0") || strings.HasPrefix(address, "[::]") {
			l.Errorf("%s lists the address %s, want no wildcard address", s.Status.Name, address)
		}
	}
}

// checkPorts checks that each replica listens on a single port, for TCP and UDP.
func (l *testbed) checkPorts() {
	for _, h := range l.running() {
		out, err := exec.Command("ip", "netns", "exec", h.ns, "ss", "-lntuH").Output()
		var open []string
		for line := range strings.Lines(string(out)) {
			columns := strings.Fields(line)
			open = append(open, columns[0]+" "+columns[4])
		}
		slices.Sort(open)
		if err != nil || !slices.Equal(open, []string{"tcp " + h.ip + port, "udp " + h.ip + port}) {
			l.Errorf("%s listens on %q, %v; want only TCP and UDP at %s", h.name, open, err, h.ip+port)
		}
	}
}

// manyNames are seeds that no name server answers.
var manyNames = strings.Fields("a.test b.test c.test d.test e.test f.test g.test h.test i.test j.test")

// v6 returns an IPv6 address of the host.
func (h *host) v6() string { return strings.Replace(h.ip, "10.77.0.", "fd77::", 1) }

// addInterface adds an interface that leads nowhere.
func (h *host) addInterface(prefix string) {
	h.testbed.Helper()
	h.testbed.must("", "ip", "-n", h.ns, "link", "add", "eth1", "type", "veth", "peer", "name", "eth2")
	h.testbed.must("", "ip", "-n", h.ns, "addr", "add", prefix, "dev", "eth1")
	h.testbed.must("", "ip", "-n", h.ns, "link", "set", "eth1", "up")
	h.testbed.must("", "ip", "-n", h.ns, "link", "set", "eth2", "up")
}

// setNames writes the host's file /etc/hosts. ip netns exec puts the files in /etc/netns/NAME in
// place of those in /etc.
func (h *host) setNames(text string) {
	dir := filepath.Join("/etc/netns", h.ns)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		h.testbed.Fatal(err)
	}
	h.testbed.Cleanup(func() { _ = os.RemoveAll(dir) })
	for name, text := range map[string]string{"hosts": "127.0.0.1 localhost\n" + text, "resolv.conf": "nameserver 10.77.0.99\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			h.testbed.Fatal(fmt.Errorf("the names of %s: %w", h.name, err))
		}
	}
}
