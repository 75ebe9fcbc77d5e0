package membership

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/shoal-dev/shoal/cluster/internal/port"
)

// The probes detect a crash within 1.2 s (median), without false alarms at up to 5 % packet
// loss. Faster probes take busy replicas for dead.
//
// An interval of 200 ms with 12 receivers sends as many messages as memberlist's default of
// 50 ms with 3 receivers, spreads news as fast, and wakes the process a quarter as often.
const (
	probeInterval  = 200 * time.Millisecond
	probeTimeout   = 100 * time.Millisecond
	gossipInterval = 200 * time.Millisecond
	gossipNodes    = 12
)

// openGossip starts memberlist without other members. Other replicas will reach the local replica at
// the address.
func (m *Membership) openGossip(address netip.AddrPort) error {
	m.self.Store(&Member{Name: cmp.Or(m.config.Name, address.String()), ID: m.known.self, Address: address.String()})
	gossip, err := memberlist.Create(m.gossipConfig())
	if err != nil {
		return fmt.Errorf("cluster: gossip: %w", err)
	}
	m.gossip.Store(gossip)
	return nil
}

// rejoin continues with another address. memberlist can't change the address of a living member. So
// the local replica says farewell under the former address, and joins all members again.
func (m *Membership) rejoin(address netip.AddrPort) {
	m.gossipMu.Lock()
	defer m.gossipMu.Unlock()
	if m.known.ownMetadata().leaving || m.ctx.Err() != nil {
		return
	}
	m.config.Log.Info("other replicas reach this replica at another address from now on", "former", m.Self().Address, "address", address)
	former := m.gossip.Load()
	_ = former.Leave(farewellTime)
	_ = former.Shutdown() // never fails
	if err := m.openGossip(address); err != nil {
		m.config.Log.Error("this replica has left the cluster", "error", err)
		return
	}
	alive, _ := m.known.addresses()
	delete(alive, address.String()) // behind NAT, a call to the own address may take seconds to fail
	forAll(m, "joining", slices.Collect(maps.Keys(alive)), func(member string) { m.join(member) })
	m.known.keep(m.gossip.Load().Members())
}

// join exchanges all news with the replica at the address. After a failure discovery tries again.
func (m *Membership) join(address string) (reached bool) {
	_, err := m.gossip.Load().Join([]string{address})
	if err != nil {
		m.config.Log.Debug("can't join", "address", address, "error", err)
	}
	return err == nil
}

// sharedPort is the port as memberlist may use the port. The port outlives memberlist.
type sharedPort struct{ *port.Port }

// Shutdown does nothing.
func (sharedPort) Shutdown() error { return nil }

func (m *Membership) gossipConfig() *memberlist.Config {
	c := memberlist.DefaultLANConfig()
	self := m.Self()
	c.Name = port.NodeName(self.Name, uint64(self.ID))
	c.Transport = sharedPort{m.port}
	c.UDPBufferSize -= port.Overhead
	c.AdvertiseAddr, c.AdvertisePort = self.address().Addr().String(), int(self.address().Port())
	c.ProbeInterval, c.ProbeTimeout = probeInterval, probeTimeout
	c.GossipInterval, c.GossipNodes = gossipInterval, gossipNodes
	// Each message is sent 12·log10(members) times. With a factor of 4, 1 in 20 joins to a
	// cluster of nine stays unknown to some member until the next push/pull; with 12, none.
	c.RetransmitMult = 12
	c.PushPullInterval = 10 * time.Second
	c.TCPTimeout = 2 * time.Second
	c.DeadNodeReclaimTime = 5 * time.Second
	c.HandoffQueueDepth = 4096
	c.EnableCompression = false // the messages are tiny
	c.Delegate, c.Events, c.Ping = m.known, m.known, pings{m}
	c.Logger = gossipLogger(m.config.Log)
	return c
}

// tell changes the metadata of the local replica and tells the members.
func (m *Membership) tell(change func(*metadata)) {
	m.known.changeOwn(change)
	_ = m.gossip.Load().UpdateNode(time.Millisecond) // the error means that the news is still spreading
	m.tellByStream()
}

// tellByStream exchanges all news with the members that no datagram reaches, because a firewall lets
// only TCP pass. Otherwise such members would hear the news after 10 s or later.
func (m *Membership) tellByStream() {
	forAll(m, "exchanging news", m.View().Members, func(member *Member) {
		if member.Peer != nil && !m.port.DatagramsPass(uint64(member.ID)) {
			m.join(member.Address)
		}
	})
}

// replaceFormer gives the local incarnation the highest generation of all incarnations with the
// same name, even if the clock of another host is ahead. Only a replica that has just started
// calls replaceFormer, so two replicas with the same name never compete for the name.
func (m *Membership) replaceFormer() {
	var highest uint64
	for _, member := range m.known.members() {
		if member.Name == m.Self().Name && member.ID != m.Self().ID {
			highest = max(highest, member.generation)
		}
	}
	if highest >= m.known.ownMetadata().generation {
		m.tell(func(d *metadata) { d.generation = max(d.generation, highest+1) })
	}
}

// Announce tells the members that the local replica is leaving. Their next tables assign no
// partition to the local replica, unless all members are leaving.
func (m *Membership) Announce() { m.tell(func(d *metadata) { d.leaving = true }) }

// farewellTime is enough for three rounds of gossip. Then nearly every member has heard the
// farewell, and the members tell the rest.
const farewellTime = 3 * gossipInterval

// Leave says farewell, so that the members needn't detect a failure. The local replica answers
// requests until Close.
func (m *Membership) Leave() {
	m.gossipMu.Lock()
	defer m.gossipMu.Unlock()
	_ = m.gossip.Load().Leave(farewellTime) // the error means that the news is still spreading
	m.tellByStream()
}

// Lost returns the addresses of the members that gossip has given up within the last hour, without a
// farewell. Such members have crashed, or still run beyond a split.
func (m *Membership) Lost() []string {
	_, lost := m.known.addresses()
	return slices.Sorted(maps.Keys(lost))
}

// PortCounts returns how many datagrams and connections of strangers came to the port.
func (m *Membership) PortCounts() port.Counts { return m.port.Counts() }

// Health is memberlist's score of the local replica. 0 is healthy. Each point up to 7 makes the
// replica wait longer before a member counts as dead.
func (m *Membership) Health() int { return m.gossip.Load().GetHealthScore() }
