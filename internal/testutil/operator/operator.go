// Package operator creates overrides for tests.
package operator

import (
	"context"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

// Change changes a rule for all keys, for 80 days. A nil rule stands for all rules. It doesn't wait
// for other replicas.
func Change(node *cluster.Node, rule *bucket.Rule, change string) error {
	o := cluster.Override{AllKeys: true, AllRules: rule == nil, Change: change, Until: time.Now().Add(80 * bucket.Day), By: "operator"}
	if rule != nil {
		o.Rule = rule.FullName()
	}
	_, err := node.Override(cancelledContext(), o)
	return err
}

// EndAll ends all overrides.
func EndAll(node *cluster.Node) error {
	for _, o := range node.Overrides() {
		if _, err := node.EndOverride(cancelledContext(), o.ID, "operator"); err != nil {
			return err
		}
	}
	return nil
}

func cancelledContext() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}
