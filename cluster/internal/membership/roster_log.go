package membership

// logChanges logs who has joined, who is leaving, and who is gone.
func (m *Membership) logChanges(last, next *Roster) {
	log := m.config.Log.With("members", len(next.Members))
	for _, member := range last.Members {
		if member.Peer == nil || next.byID[member.ID] != nil {
			continue
		}
		about := log.With("replica", member.Name, "address", member.Address)
		// Ask m.known instead of reading member.Leaving: a replica may announce its leave and be
		// gone before the next roster is built.
		switch {
		case member.AskOnly || m.known.hasAnnouncedLeave(member.ID):
			about.Info("a replica has left")
		case !member.Peer.Health().WasConnected:
			about.Warn("lost a replica before any connection to it succeeded; unless it has crashed, a firewall blocks its port, or its Config.Advertise is wrong")
		default:
			about.Warn("lost a replica, which has crashed or is cut off; its standbys take over its keys, but may lack its last charges")
		}
	}
	for _, member := range next.Members {
		if member.Peer == nil {
			continue
		}
		switch before := last.byID[member.ID]; {
		case before == nil:
			log.Info("a replica has joined", "replica", member.Name, "address", member.Address)
		case member.Leaving && !before.Leaving:
			log.Info("a replica is leaving, and hands its keys over with their counts", "replica", member.Name, "address", member.Address)
		}
	}
	m.warnIfNameTaken(last, next)
}

// warnIfNameTaken warns if a newer replica has taken the name of the local replica.
func (m *Membership) warnIfNameTaken(last, next *Roster) {
	if m.known.ownMetadata().leaving { // a leaving replica expects its successor to take the name
		return
	}
	self := m.Self()
	wasReplaced := last.byID[self.ID] != nil && next.byID[self.ID] == nil
	if !wasReplaced {
		return
	}
	for _, member := range next.Members {
		if member.Name == self.Name {
			m.config.Log.Error("a newer replica has taken the name of this replica; give each replica a Config.Name of its own", "name", member.Name, "address", member.Address)
		}
	}
}
