//go:build programs

package prometheus

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/opaque"
	"github.com/shoal-dev/shoal/test/sim"
	"github.com/shoal-dev/shoal/test/simnet"
)

func TestHealthyStoriesFireNothing(t *testing.T) {
	checkStories(t, []story{
		{name: "rolling deploy of eight pods", play: rollingDeploy(8, 8500*time.Millisecond)},
		{name: "slow rolling deploy", play: rollingDeploy(2, 3*time.Minute)},
		{name: "rolling restart with snapshots", play: rollingRestart},
		{name: "autoscaling", play: autoscale},
		{name: "workers come and go", play: churnWorkers},
		{name: "two replicas pause", play: pauseTwo},
		{name: "second cluster", play: secondCluster(2)},
		{name: "second cluster of one replica", play: secondCluster(1)},
		{name: "rule is off for five minutes", play: switchOff(5*time.Minute, 12*time.Minute)},
		{name: "regions 150 ms apart", play: spanRegions(150 * time.Millisecond), threshold: [2]string{"> 0.1\n", "> 0.25\n"}},
		{name: "regions 300 ms apart", play: spanRegions(300 * time.Millisecond), threshold: [2]string{"> 0.1\n", "> 1\n"}},
		{name: "certificate that lasts a day", play: useDailyCertificate, threshold: [2]string{"< 7 * 86400", "< 86400 / 4"}},
	})
}

func TestHarmfulStoriesFire(t *testing.T) {
	afterTwoOwners := []string{"ShoalForcedTakeOver", "ShoalPartitionsMerged", "ShoalTokensForgiven"}
	checkStories(t, []story{
		{name: "one replica crashes", play: crash(1), fires: []string{"ShoalMemberLost"}, mayFire: []string{"ShoalTokensForgiven"}},
		{name: "two replicas crash", play: crash(2), fires: []string{"ShoalMemberLost", "ShoalPartitionsLost"}, mayFire: afterTwoOwners},
		{name: "loss before the first scrape", play: loseBeforeFirstScrape, fires: []string{"ShoalMemberLost", "ShoalPartitionsLost"}, mayFire: afterTwoOwners},
		{name: "split", play: split, fires: []string{"ShoalSplit", "ShoalMemberLost", "ShoalPartitionsLost"}, mayFire: afterTwoOwners},
		{name: "split from the start", play: startSplit, fires: []string{"ShoalSplit"}},
		{name: "cut link", play: cutLink, fires: []string{"ShoalMemberUnreachable"}, mayFire: []string{"ShoalCopyLag", "ShoalDegraded"}},
		{name: "wrong cluster name", play: misnameCluster, fires: []string{"ShoalCountsAlone"}, mayFire: []string{"ShoalNotReady"}},
		{name: "no seeds", play: forgetSeeds, fires: []string{"ShoalCountsAlone"}},
		{name: "unknown time zone", play: useUnknownZone, fires: []string{"ShoalItemsUnreadable", "ShoalDegraded"}, mayFire: []string{"ShoalTokensForgiven"}},
		{name: "restart with damaged snapshots", play: damageSnapshots, fires: []string{"ShoalSnapshotsUnusable"}},
		{name: "restart can't load snapshots", play: failLoads, fires: []string{"ShoalSnapshotErrors"}},
		{name: "rule is off for twenty minutes", play: switchOff(20*time.Minute, 7*time.Minute), fires: []string{"ShoalRuleOff"}},
		{name: "rules don't load", play: failRules, fires: []string{"ShoalRulesFailing"}},
	})
}

// start starts replicas, and returns them when the cluster has settled.
func (r *recording) start(n int, options ...sim.Option) []*sim.Replica {
	started := r.watch(r.Start(n, options...)...)
	r.Settle()
	return started
}

// stop ends a replica gracefully. Its process serves metrics for some more time.
func (r *recording) stop(replica *sim.Replica, linger time.Duration) {
	r.Leave(replica)
	time.Sleep(linger)
	r.unwatch(replica)
}

// stopAll ends all replicas at once.
func (r *recording) stopAll() {
	all := slices.Clone(r.Replicas)
	r.unwatch(all...)
	var closed sync.WaitGroup
	for _, replica := range all {
		r.Remove(replica)
		closed.Go(func() { _ = replica.Close() }) // nobody is left to take the partitions
	}
	closed.Wait()
}

// restart starts the successor of a replica, whose series have the same labels.
func (r *recording) restart(old *sim.Replica, option sim.Option) {
	r.Add(r.watch(r.StartOn(old.Host, option, func(c *cluster.Config) { c.Name = old.Name() }))...)
}

func withSnapshots(storage cluster.Storage) sim.Option {
	return func(c *cluster.Config) { c.Snapshots = storage }
}

// rollingDeploy pauses after each start and each stop. With short pauses, no two scrapes see the
// same view.
func rollingDeploy(pods int, pause time.Duration) func(*recording) {
	return func(r *recording) {
		for _, old := range r.start(pods) {
			r.start(1)
			time.Sleep(pause)
			r.stop(old, pause)
		}
		time.Sleep(time.Minute)
	}
}

func rollingRestart(r *recording) {
	snapshots := withSnapshots(cluster.Dir(r.dir))
	for _, old := range r.start(3, snapshots) {
		time.Sleep(30 * time.Second)
		r.stop(old, 10*time.Second)
		r.restart(old, snapshots)
		r.Settle()
	}
	time.Sleep(time.Minute)
}

func autoscale(r *recording) {
	r.start(2)
	for range 5 {
		r.start(1)
		time.Sleep(15 * time.Second)
	}
	for len(r.Replicas) > 1 {
		r.stop(r.Replicas[0], 15*time.Second)
	}
	time.Sleep(3 * time.Minute)
}

// churnWorkers lets workers vanish without Close, so often that some member is always unreachable.
func churnWorkers(r *recording) {
	r.start(3)
	for range 50 {
		worker := r.watch(r.Start(1, func(c *cluster.Config) { c.AskOnly = true })...)[0]
		time.Sleep(4 * time.Second)
		r.unwatch(worker)
		r.Crash(worker)
	}
	time.Sleep(2 * time.Minute)
}

// secondCluster runs a cluster that differs from the first only in its seeds.
func secondCluster(replicas int) func(*recording) {
	return func(r *recording) {
		r.start(3)
		r.Seeds = []string{r.Host(4).Addr() + sim.GossipPort}
		r.watch(r.Start(replicas)...)
		time.Sleep(6 * time.Minute)
	}
}

func switchOff(off, afterwards time.Duration) func(*recording) {
	return func(r *recording) {
		r.start(2)
		r.useRule(bucket.MustRule("api", "100000/day; mode off"))
		time.Sleep(off)
		r.useRule(bucket.MustRule("api", "100000/day"))
		time.Sleep(afterwards)
	}
}

// spanRegions follows docs/scale.md#several-regions, with a replica in each of three regions.
func spanRegions(roundTrip time.Duration) func(*recording) {
	return func(r *recording) {
		r.Net.SetLatency(roundTrip / 2)
		for i := range 3 {
			r.Start(1, func(c *cluster.Config) { c.Zone, c.RequestTimeout = fmt.Sprint("region-", i), 3*roundTrip })
		}
		r.SettleWithin(time.Minute, r.Replicas...)
		r.watch(r.Replicas...)
		time.Sleep(12 * time.Minute)
	}
}

// useDailyCertificate records a certificate just before its renewal, which cert-manager does when a
// third of the lifetime is left. The clock of promtool begins at 0.
func useDailyCertificate(r *recording) {
	r.mu.Lock()
	r.record(new(target), map[string]string{`shoal_certificate_expiry_seconds{job="shoal",replica="a"}`: fmt.Sprint(86400 / 3)})
	r.mu.Unlock()
	time.Sleep(time.Minute)
}

func crash(n int) func(*recording) {
	return func(r *recording) {
		all := r.start(4)
		time.Sleep(time.Minute)
		for _, replica := range all[:n] {
			r.unwatch(replica)
			r.Crash(replica)
		}
		time.Sleep(8 * time.Minute)
	}
}

func loseBeforeFirstScrape(r *recording) {
	all := r.Start(4)
	r.Settle()
	time.Sleep(10 * time.Second)
	r.Crash(all[0])
	r.Crash(all[1])
	time.Sleep(time.Minute)
	r.watch(all[2:]...)
	time.Sleep(3 * time.Minute)
}

// pauseTwo loses nothing, because the others wait.
func pauseTwo(r *recording) {
	paused := r.start(4)[:2]
	time.Sleep(time.Minute)
	r.unwatch(paused...)
	for _, replica := range paused {
		replica.Pause()
	}
	time.Sleep(6 * time.Second)
	for _, replica := range paused {
		replica.Resume()
	}
	r.watch(paused...)
	time.Sleep(3 * time.Minute)
}

func split(r *recording) {
	hosts := sim.Hosts(r.start(4))
	time.Sleep(time.Minute)
	r.Net.Partition(hosts[:2], hosts[2:])
	time.Sleep(4 * time.Minute)
}

// startSplit starts two halves that never meet, so that none of them loses a member.
func startSplit(r *recording) {
	var hosts []*simnet.Host
	for i := 1; i <= 4; i++ {
		hosts = append(hosts, r.Host(i))
		r.Seeds = append(r.Seeds, r.Host(i).Addr()+sim.GossipPort)
	}
	r.Net.Partition(hosts[:2], hosts[2:])
	r.watch(r.Start(4)...)
	time.Sleep(4 * time.Minute)
}

func cutLink(r *recording) {
	hosts := sim.Hosts(r.start(3))
	r.Net.Cut(hosts[0], hosts[1])
	time.Sleep(4 * time.Minute)
}

func misnameCluster(r *recording) {
	r.start(2)
	r.watch(r.Start(1, func(c *cluster.Config) { c.Cluster = "other" })...)
	time.Sleep(3 * time.Minute)
}

func forgetSeeds(r *recording) {
	r.watch(r.Start(3, func(c *cluster.Config) { c.Seeds = nil })...)
	time.Sleep(3 * time.Minute)
}

func useUnknownZone(r *recording) {
	r.start(3)
	rule := bucket.MustRule("api", "100000/day calendar in Europe/Berlin")
	compiled := opaque.Rule(rule).Compiled
	compiled.Encoded = strings.Replace(compiled.Encoded, "Berlin", "Nobody", 1)
	r.useRule(rule)
	time.Sleep(8 * time.Minute)
}

// damageSnapshots loses counts before the first scrape of the new process.
func damageSnapshots(r *recording) {
	dir := r.dir
	old := r.start(1, withSnapshots(cluster.Dir(dir)))[0]
	time.Sleep(time.Minute)
	r.stopAll()
	files, err := filepath.Glob(filepath.Join(dir, "shoal-*"))
	for _, file := range files {
		err = errors.Join(err, os.WriteFile(file, []byte("damaged"), 0o600))
	}
	if err != nil {
		r.Fatal(err)
	}
	time.Sleep(11 * time.Minute) // so that increase() doesn't see the old process
	r.restart(old, withSnapshots(cluster.Dir(dir)))
	time.Sleep(13 * time.Minute)
}

// writeOnly is a storage that can't load.
type writeOnly struct{ cluster.Storage }

func (writeOnly) Load(context.Context, string) ([]byte, error) { return nil, os.ErrPermission }

func failLoads(r *recording) {
	dir := cluster.Dir(r.dir)
	all := r.start(2, withSnapshots(dir))
	time.Sleep(time.Minute)
	r.stopAll()
	for _, old := range all {
		r.restart(old, withSnapshots(writeOnly{dir}))
	}
	time.Sleep(7 * time.Minute)
}

func failRules(r *recording) {
	r.start(2, func(c *cluster.Config) { c.RulesError = func() error { return errors.New("a typo") } })
	time.Sleep(3 * time.Minute)
}
