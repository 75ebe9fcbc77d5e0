package membership

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// This file detects a replica that can connect to others, but can't be reached by them, and the
// reverse.
//
// A is behind a firewall, or advertises a wrong address. Gossip doesn't show that: A's own probes
// succeed, and A refutes each rumor of its death. Yet no request for A's keys can reach it. Every
// member keeps a stream to every other member, so A can tell: it has outgoing streams, and no
// incoming one.

const (
	// oneWayWarningDelay is how long connections must work in only one direction before a warning
	// is logged. A member needs far less time to learn of a replica and connect.
	oneWayWarningDelay = 10 * time.Second
	// oneWayTTL is how long OneWay stays true while no peer is reachable. Discovery would find a
	// living peer much sooner, so after this time the replica is the last one, and OneWay must no
	// longer keep it from becoming ready.
	oneWayTTL = 30 * time.Second
)

// OneWay reports whether the local replica reaches others, but none of them is connected to it.
// That is normal for a moment after a join. If that state lasts for oneWayWarningDelay, the result stays
// true until a replica connects, or until no peer has answered for oneWayTTL. Otherwise the result would
// flap, because an unreachable replica keeps losing and finding its peers.
func (m *Membership) OneWay() bool {
	return !m.server.HasPeers() && (m.wasOneWay.Load() || m.expectsPeers())
}

// expectsPeers reports whether any peer is reachable, and so should have connected to this replica.
func (m *Membership) expectsPeers() bool {
	roster := m.Roster()
	if roster.byID[m.Self().ID] == nil { // a newer replica took our name, so nobody will connect to us
		return false
	}
	return slices.ContainsFunc(slices.Collect(maps.Values(roster.connected)), (*Member).Reachable)
}

// warnIfOneWay warns once, after nobody has connected for oneWayWarningDelay.
func (d *discovery) warnIfOneWay() {
	m, now := d.m, d.m.config.Now()
	if m.expectsPeers() {
		d.lastReached = now
	}
	if !m.OneWay() || now.Sub(d.lastReached) > oneWayTTL {
		d.oneWaySince = 0
		m.wasOneWay.Store(false)
		return
	}
	d.oneWaySince = cmp.Or(d.oneWaySince, now)
	if now.Sub(d.oneWaySince) < oneWayWarningDelay || m.wasOneWay.Load() {
		return
	}
	m.wasOneWay.Store(true)
	m.config.Log.Warn("this replica reaches others, but none of them connects to it; allow TCP and UDP traffic to its address, or correct Config.Advertise",
		"address", m.Self().Address)
}

// isInboundOnly reports whether others are connected to the local replica, but it can't connect to
// any member. This state only causes a warning and doesn't delay readiness, because it also occurs
// when the members have crashed.
func (m *Membership) isInboundOnly() bool {
	members := m.Roster().Members
	isConnected := func(member *Member) bool { return member.Peer != nil && member.Peer.Health().IsConnected() }
	return m.server.HasPeers() && len(members) > 1 && !slices.ContainsFunc(members, isConnected)
}

// warnIfInboundOnly warns once, after the local replica has reached no member for
// oneWayWarningDelay.
func (d *discovery) warnIfInboundOnly() {
	if !d.m.isInboundOnly() {
		d.inboundOnlySince, d.wasInboundOnly = 0, false
		return
	}
	now := d.m.config.Now()
	d.inboundOnlySince = cmp.Or(d.inboundOnlySince, now)
	if now.Sub(d.inboundOnlySince) < oneWayWarningDelay || d.wasInboundOnly {
		return
	}
	d.wasInboundOnly = true
	d.m.config.Log.Warn("this replica can't reach any member, although members connect to it, so limits may admit more; allow outgoing TCP traffic to their port, and exclude the port from a service mesh")
}
