package cutnet

// Freeze blocks the host's socket calls until Thaw or Kill. As with a stopped process, the
// operating system still accepts connections, keeps them open, and queues what arrives.
func (h *Host) Freeze() { h.thawed.CompareAndSwap(nil, new(make(chan struct{}))) }

// Thaw ends a freeze, if there is one.
func (h *Host) Thaw() {
	if thawed := h.thawed.Swap(nil); thawed != nil {
		close(*thawed)
	}
}

// IsFrozen reports whether the host is between Freeze and Thaw.
func (h *Host) IsFrozen() bool { return h.thawed.Load() != nil }

// waitForThaw blocks while the host is frozen. Kill also unblocks it.
func (h *Host) waitForThaw() {
	if thawed := h.thawed.Load(); thawed != nil {
		select {
		case <-*thawed:
		case <-h.killed:
		}
	}
}
