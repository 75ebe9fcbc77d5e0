package cluster

// DeniedKey is a key that was denied often.
type DeniedKey struct {
	Rule string
	Key  string // the first 128 bytes
	// Denials is the number of denials, which is halved every minute. Up to Uncertain of them may
	// belong to other keys that were in the list before.
	Denials, Uncertain int64
}

// DeniedKeys returns the keys that this replica has denied most, in descending order, if
// Config.DeniedKeys is above 0. Keys may be personal data; no log and no other replica has their
// text.
func (n *Node) DeniedKeys() []DeniedKey {
	var keys []DeniedKey
	for _, key := range n.topDenied.List(n.now()) {
		keys = append(keys, DeniedKey{key.Rule, key.Key, key.Denials, key.Error})
	}
	return keys
}
