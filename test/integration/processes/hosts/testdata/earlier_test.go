// Package earlier is the replica that TestSplitBesideEarlierCommit builds from an earlier commit.
package earlier

import (
	"testing"

	"github.com/shoal-dev/shoal/test/processes/child"
	"github.com/shoal-dev/shoal/test/processes/replica"
)

func TestMain(*testing.M) { child.Main(new(replica.Server)) }
