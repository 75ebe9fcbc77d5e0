package cluster

import (
	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster/internal/stats"
)

// TopKeys lists the most used and most denied keys under the rules with one name, as this replica
// has seen them. That is a sample: the requests at other replicas don't count. For the real figures
// of a key, call Node.Usage.
type TopKeys struct {
	Rule string // the name, without a plan
	// Used counts the tokens that were charged, with the corrections of Settle, Refund and Adjust.
	// Denied counts the denials, including those in Shadow mode. Both are in descending order.
	Used, Denied []TopKey
}

// TopKey is a key in TopKeys.
type TopKey struct {
	Rule      *bucket.Rule // of its last request at this replica, before overrides and exceptions
	Key       string       // the first 256 bytes
	Truncated bool         // the key is longer
	// Count is halved every day in Used, and every hour in Denied. Up to MaxOvercount of it may
	// belong to other keys.
	Count, MaxOvercount int64
}

// TopKeys returns up to Config.TopKeys keys in each list, for the first 64 rule names that this
// replica has seen, sorted by name. Keys may be personal data; they are never logged or sent to
// other replicas.
func (n *Node) TopKeys() (all []TopKeys) {
	convert := func(keys []stats.TopKey[*bucket.Rule]) (converted []TopKey) {
		for _, k := range keys {
			converted = append(converted, TopKey(k))
		}
		return converted
	}
	for _, r := range n.meter.topKeys.List(n.now()) {
		all = append(all, TopKeys{r.Name, convert(r.Used), convert(r.Denied)})
	}
	return all
}
