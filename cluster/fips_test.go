package cluster

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"testing"

	"github.com/shoal-dev/shoal/bucket"
)

// With GODEBUG=fips140=only, Go's cryptography accepts only algorithms of FIPS 140-3. The test runs
// again in such a process, in real time, because the entropy source there needs a real clock.
func TestFIPS140(t *testing.T) {
	const only = "GODEBUG=fips140=only"
	if os.Getenv("GODEBUG") != only[len("GODEBUG="):] {
		c := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestFIPS140$", "-test.v")
		c.Env = append(os.Environ(), only)
		var out bytes.Buffer
		c.Stdout, c.Stderr = &out, &out
		if err := c.Start(); err != nil {
			t.Fatal(err)
		}
		t.Parallel() // the process mostly waits, so the other tests run meanwhile
		if err := c.Wait(); err != nil {
			t.Errorf("%v\n%s", err, &out)
		}
		return
	}
	rule := bucket.MustRule("api", "10/day")
	for _, secret := range [][]byte{nil, []byte("S3cret of two replicas")} {
		var nodes []*Node
		for range 2 {
			c := Config{Bind: "127.0.0.1:0", Secret: secret}
			if nodes != nil {
				c.Seeds = []string{nodes[0].GossipAddress()}
			}
			nodes = append(nodes, start(t, c))
			if err := nodes[len(nodes)-1].WaitReady(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		for i := range 20 {
			for n, node := range nodes {
				key := fmt.Sprint("user ", i)
				if d, err := node.Take(t.Context(), rule, key, 1); err != nil || !d.Degraded && d.Remaining != int64(9-n) {
					t.Errorf("%s: %+v, %v", key, d, err)
				}
			}
		}
		if m := nodes[0].Metrics(); m.Members != 2 || m.DatagramsDropped > 0 {
			t.Errorf("%+v", m)
		}
	}
}
