//go:build !race

package processes

import (
	"runtime"
	"runtime/debug"
	"strconv"
	"syscall"
	"testing"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// A flooded node with the default MaxMemory fits a pod of 512Mi. The test measures the whole process,
// so the other tests of this package keep their replicas in child processes.
func TestFloodFitsAPod(t *testing.T) {
	const mebibyte = 1 << 20
	debug.SetGCPercent(100) // the default, whatever the environment says
	service := make([]byte, 40*mebibyte)
	for i := 0; i < len(service); i += 4096 {
		service[i] = 1
	}
	node := setup.Node(t, cluster.Config{})
	take := func(rule *bucket.Rule, key string, tokens int64) bucket.Decision {
		d, err := node.Take(t.Context(), rule, key, tokens)
		setup.Must(t, err)
		return d
	}

	signup, api := bucket.MustRule("signup", "10/day"), bucket.MustRule("api", "10/day")
	var garbage []byte // of the service's requests, so that the heap grows as far as the collector allows
	for i := range 4_100_000 {
		take(signup, strconv.Itoa(i), 1)
		garbage = make([]byte, 256)
	}
	if node.Metrics().Buckets.Shared == 0 {
		t.Error("the flood didn't fill the memory")
	}
	for i := range 200 {
		if d := take(api, strconv.Itoa(i), 10); !d.Allowed {
			t.Fatalf("a new key of another rule: %+v", d)
		}
	}

	var usage syscall.Rusage
	setup.Must(t, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	peak := usage.Maxrss / 1024
	t.Logf("at most %d MiB", peak)
	if peak > 384 { // several flooded rules and local shares can take a third more
		t.Errorf("the process needed %d MiB", peak)
	}
	runtime.KeepAlive(service)
	runtime.KeepAlive(garbage)
}
