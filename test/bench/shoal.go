package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/test/bench/internal/testbed"
)

// shoal is the whole product: nodes that find each other by gossip. With a secret all connections
// are mutual TLS.
type shoal struct {
	secure bool
	slack  int64
}

func (s shoal) start(name, bind string, seeds []string) (*cluster.Node, error) {
	c := cluster.Config{Name: name, Cluster: "bench", Bind: bind, Seeds: seeds}
	if s.secure {
		c.Secret = []byte("5d1c9b07e2a84f63b8d0c7a1f94e2356")
	}
	return cluster.Start(context.Background(), c)
}

// join starts a replica of a service. Each replica owns a part of the keys.
func (s shoal) join(ctx context.Context, addresses []string, replica, keys int) (asker, error) {
	n, err := s.start(fmt.Sprint("replica-", replica), addresses[replica], addresses)
	if err != nil {
		return nil, err
	}
	return shoalAsker{n, benchRule(s.slack), keyNames(keys)}, settled(ctx, n, len(addresses))
}

// shoalAlone has standalone nodes, which share no limit. No cluster can cost less.
type shoalAlone struct{}

func (shoalAlone) join(ctx context.Context, _ []string, _, keys int) (asker, error) {
	n, err := cluster.Start(ctx, cluster.Config{})
	return shoalAsker{n, benchRule(0), keyNames(keys)}, err
}

// settled waits until the node knows all members, and all transfers and first copies have ended.
func settled(ctx context.Context, n *cluster.Node, members int) error {
	return testbed.Retry(ctx, func() error {
		m, s := n.Metrics(), n.Status()
		isAtOdds := slices.ContainsFunc(s.Members, func(m cluster.Member) bool { return !m.Reachable || !m.Agrees })
		isMoving := s.Ownership.Sending+s.Ownership.Uncertain > 0 || m.CopyLag > 0
		if m.Ready && m.Members == members && !isAtOdds && !isMoving {
			return nil
		}
		return fmt.Errorf("%s has not settled: %d of %d members, %d unreachable, %+v", s.Name, m.Members, members, m.Unreachable, s.Ownership)
	})
}

func (s shoal) serve() (address string, err error) {
	n, err := s.start("owner", "127.0.0.1:0", nil)
	if err != nil {
		return "", err
	}
	return n.Status().Address, nil
}

func (s shoal) connect(ctx context.Context, address string, keys int) (asker, error) {
	n, err := s.start("asker", "127.0.0.1:0", []string{address})
	if err != nil {
		return nil, err
	}
	if err := settled(ctx, n, 2); err != nil {
		return nil, err
	}
	rule := benchRule(s.slack)
	return answering(ctx, forwardingAsker{shoalAsker{n, rule, keysOfOthers(n, rule, keys)}})
}

// keysOfOthers returns n keys that the other node owns. The names are made at the end, so that they
// lie as close together in memory as those of the other systems.
func keysOfOthers(node *cluster.Node, rule *bucket.Rule, n int) []string {
	var numbers []int
	self := node.Status().Name
	for i := 0; len(numbers) < n; i++ {
		if node.Locate(rule, keyName(i)).Assigned != self {
			numbers = append(numbers, i)
		}
	}
	keys := make([]string, n)
	for i, number := range numbers {
		keys[i] = keyName(number)
	}
	return keys
}

type shoalAsker struct {
	node *cluster.Node
	rule *bucket.Rule
	keys []string
}

func (a shoalAsker) ask(i int) error {
	d, err := a.node.Take(context.Background(), a.rule, a.keys[i], 1)
	switch {
	case err != nil:
		return err
	case d.Degraded:
		return errDegraded
	case !d.Allowed:
		return errDenied
	}
	return nil
}

// forwardingAsker has only keys that the other node owns.
type forwardingAsker struct{ shoalAsker }

// check returns an error if this node has decided as the owner of a key, since that costs less.
func (a forwardingAsker) check() error {
	for _, d := range a.node.Metrics().Decisions {
		if d.Path == bucket.PathLocal {
			return fmt.Errorf("the nodes lost each other, and the asker owned keys: %d local decisions", d.Count)
		}
	}
	return nil
}
