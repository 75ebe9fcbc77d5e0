package cluster_test

import (
	"testing"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

// alone runs a test with a standalone replica.
func alone(t *testing.T, f func(s *sim.Cluster, n *cluster.Node)) {
	sim.Run(t, func(s *sim.Cluster) { f(s, startStandalone(s)) })
}

func startStandalone(s *sim.Cluster) *cluster.Node { return setup.Node(s, cluster.Config{}) }
