package main

import (
	"flag"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/ring"
	"github.com/shoal-dev/shoal/test/simnet"
)

// The nightly run has these tests with 100 nodes. That takes a minute and some gigabytes, and
// ten times as long with the race detector.
var maxNodes = flag.Int("nodes", 10, "`number` of nodes in the largest cluster")

const (
	agreeTimeout  = 5 * time.Second  // the longest time until all nodes assign the partitions alike
	settleTimeout = 10 * time.Second // the longest time until all partitions and copies have arrived
	restPeriod    = 10 * time.Second // for measuring the traffic without requests
)

// testCluster has many nodes on a simulated network.
type testCluster struct {
	*testing.T
	net   *simnet.Net
	meter *meter
	nodes []*cluster.Node
	hosts []*simnet.Host
}

func inTestCluster(t *testing.T, test func(c *testCluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(simnet.Drain)
		c := &testCluster{T: t, net: simnet.New(simnet.Options{Seed: 1}), meter: &meter{}}
		t.Cleanup(c.end)
		test(c)
	})
}

// start starts n more nodes at the same time, each on its own host.
func (c *testCluster) start(n int) {
	c.Helper()
	for range n {
		i := len(c.nodes)
		host := c.net.Host(fmt.Sprintf("10.0.%d.%d", i/200, i%200+1))
		node, err := cluster.Start(c.Context(), cluster.Config{
			Name:     fmt.Sprintf("node-%03d", i),
			Cluster:  "scale",
			Bind:     "0.0.0.0:7946",
			Seeds:    []string{"10.0.0.1:7946", "10.0.0.2:7946", "10.0.0.3:7946"},
			Insecure: true,
			Network:  meteredNetwork{host, c.meter},
		})
		if err != nil {
			c.Fatal(err)
		}
		c.nodes, c.hosts = append(c.nodes, node), append(c.hosts, host)
	}
}

// end kills all hosts, and then ends the goroutines of all nodes.
func (c *testCluster) end() {
	for _, h := range c.hosts {
		h.Kill()
	}
	free(c.nodes)
}

// free ends the goroutines of nodes whose hosts are dead.
func free(nodes []*cluster.Node) {
	var closed sync.WaitGroup
	for _, n := range nodes {
		closed.Go(func() { _ = n.Close() })
	}
	closed.Wait()
}

// kill kills n nodes in the middle of the list at the same time.
func (c *testCluster) kill(n int) {
	first := (len(c.nodes) - n) / 2
	for i := first; i < first+n; i++ {
		c.hosts[i].Kill()
	}
	dead := slices.Clone(c.nodes[first : first+n])
	go free(dead)
	c.nodes, c.hosts = slices.Delete(c.nodes, first, first+n), slices.Delete(c.hosts, first, first+n)
}

// settle waits until all nodes agree, and all partitions and copies have arrived. settle logs the
// times since the change, and the cost.
func (c *testCluster) settle(change string) {
	c.Helper()
	began, cpu, sent := time.Now(), cpuTime(), c.meter.read()
	agreed := c.waitFor("agree on the assignment", began, agreeTimeout, func() bool {
		hash := c.nodes[0].Status().TableHash
		return !slices.ContainsFunc(c.nodes, func(n *cluster.Node) bool {
			s := n.Status()
			return len(s.Members) != len(c.nodes) || s.TableHash != hash
		})
	})
	owned, forced := 0, int64(0)
	placed := c.waitFor("own their partitions", began, settleTimeout, func() bool {
		owned, forced = 0, 0
		for _, n := range c.nodes {
			if !n.Ready() {
				return false
			}
			m := n.Status()
			owned, forced = owned+m.Ownership.Owned, forced+m.Ownership.Forced
		}
		return owned == ring.Partitions
	})
	copied := c.waitFor("have their copies", began, settleTimeout, func() bool {
		all := map[int]bool{}
		for _, n := range c.nodes {
			for _, p := range copies(n) {
				all[p] = true
			}
		}
		return len(all) == ring.Partitions
	})
	t := c.meter.read().since(sent)
	c.Logf("%s: %d nodes agree after %v, own all partitions after %v, and have all copies after %v; forced claims: %d; sent: %d MB; CPU: %.1f s; memory: %d MB; goroutines: %d",
		change, len(c.nodes), agreed, placed, copied, forced, (t.packetBytes+t.streamBytes)>>20, (cpuTime() - cpu).Seconds(), processMemory()>>20, runtime.NumGoroutine())
}

// waitFor waits until done returns true, and returns the time since began.
func (c *testCluster) waitFor(what string, began time.Time, limit time.Duration, done func() bool) time.Duration {
	c.Helper()
	for !done() {
		if time.Since(began) > limit {
			for _, n := range c.nodes {
				m := n.Status()
				c.Logf("%s: ready %v, %d members, table %x, %+v", m.Name, n.Ready(), len(m.Members), m.TableHash, m.Ownership)
			}
			c.Fatalf("after %v not all nodes %s", limit, what)
		}
		time.Sleep(10 * time.Millisecond)
	}
	return time.Since(began)
}

// rest logs the traffic and the CPU time of a node without requests.
func (c *testCluster) rest() {
	c.Helper()
	time.Sleep(2 * time.Second) // until the gossip about the last change has ended
	began, cpu := c.meter.read(), cpuTime()
	time.Sleep(restPeriod)
	t := c.meter.read().since(began)
	perNode := func(count int64) float64 { return float64(count) / float64(len(c.nodes)) / restPeriod.Seconds() }
	c.Logf("without requests, %3d nodes: each sends %6.1f packets and %8.0f bytes over UDP per second, and %6.1f writes and %8.0f bytes over TCP; %.1f ms of CPU per second",
		len(c.nodes), perNode(t.packets), perNode(t.packetBytes), perNode(t.writes), perNode(t.streamBytes), 1000*(cpuTime()-cpu).Seconds()/float64(len(c.nodes))/restPeriod.Seconds())
}

func processMemory() uint64 {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.Sys - m.HeapReleased
}

// A tenth of the nodes joins at the same time, and a twentieth crashes at the same time. The time
// is simulated, so the results don't depend on the speed of the machine.
func TestManyNodes(t *testing.T) {
	inTestCluster(t, func(c *testCluster) {
		joins, crashes := max(*maxNodes/10, 1), max(*maxNodes/20, 1)
		c.start(*maxNodes - joins)
		c.settle("first start")
		c.start(joins)
		c.settle(fmt.Sprint("joins: ", joins))
		c.rest()
		c.kill(crashes)
		c.settle(fmt.Sprint("crashes: ", crashes))
	})
}

// TestTrafficAtRest logs what a node costs without requests.
func TestTrafficAtRest(t *testing.T) {
	for _, n := range []int{3, 10, 30} {
		if n >= *maxNodes && n > 3 { // TestManyNodes logs the largest cluster
			continue
		}
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			inTestCluster(t, func(c *testCluster) {
				c.start(n)
				c.settle("first start")
				c.rest()
			})
		})
	}
}

// copies returns the partitions whose copy is at a node.
func copies(n *cluster.Node) (partitions []int) {
	for i, p := range n.Status().Partitions() {
		if p.State == "copy" {
			partitions = append(partitions, i)
		}
	}
	return partitions
}
