package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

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
			t.Errorf("the test failed with %s: %v\n%s", only, err, &out)
		}
		return
	}
	for name, secret := range map[string][]byte{"no secret": nil, "secret": []byte("S3cret of two replicas")} {
		t.Run(name, func(t *testing.T) {
			c := Config{Bind: "127.0.0.1:0", Secret: secret, RequestTimeout: maxRequestTimeout}
			a := start(t, c)
			c.Seeds = []string{a.Status().Address}
			b := start(t, c)
			awaitSharedCounts(t, a, b)
			if dropped := a.Status().Traffic.DatagramsDropped + b.Status().Traffic.DatagramsDropped; dropped > 0 {
				t.Errorf("%d datagrams were dropped", dropped)
			}
		})
	}
}

// awaitSharedCounts waits until two ready replicas count 20 new keys in a row together. A starved
// process can miss deadlines and probes, and then the replicas count apart for a while.
func awaitSharedCounts(t *testing.T, a, b *Node) {
	t.Helper()
	rule := bucket.MustRule("api", "10/day")
	deadline := time.Now().Add(2 * time.Minute)
	for i, shared := 0, 0; shared < 20; i++ {
		key := fmt.Sprint("user ", i)
		first, errA := a.Take(t.Context(), rule, key, 1)
		second, errB := b.Take(t.Context(), rule, key, 1)
		switch err := errors.Join(errA, errB); {
		case err != nil || time.Now().After(deadline):
			t.Fatalf("Take(%q) = %+v at a, then %+v at b, error %v; want shared counts within 2 minutes", key, first, second, err)
		case a.Ready() && b.Ready() && !first.Degraded && !second.Degraded && first.Remaining == 9 && second.Remaining == 8:
			shared++
		default:
			shared = 0
			time.Sleep(50 * time.Millisecond)
		}
	}
}
