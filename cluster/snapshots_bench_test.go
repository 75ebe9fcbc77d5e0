package cluster

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// BenchmarkSnapshots saves and restores the quotas of a million keys. It also times the decisions
// during three saves.
func BenchmarkSnapshots(b *testing.B) {
	for b.Loop() {
		saveAndRestore(b, 1_000_000)
	}
}

func saveAndRestore(b *testing.B, keys int) {
	rule := bucket.MustRule("quota", "10000/month")
	dir := Dir(b.TempDir())
	node, err := Start(b.Context(), Config{Snapshots: dir})
	if err != nil {
		b.Fatal(err)
	}
	take := func(i int) time.Duration {
		key := strconv.Itoa(i * 7919 % keys)
		began := time.Now()
		if d, err := node.Take(b.Context(), rule, key, 1); err != nil || !d.Allowed {
			b.Fatalf("Take(%q) = %+v, %v; want allowed", key, d, err)
		}
		return time.Since(began)
	}
	for i := range keys {
		take(i)
	}
	var times []int64
	for began := time.Now(); time.Since(began) < 10*time.Second; {
		times = append(times, int64(take(len(times))))
	}
	b.ReportMetric(percentile99(times), "ns-p99")
	b.ReportMetric(float64(slices.Max(times))/1e6, "ms-max")
	began := time.Now()
	if err := node.Close(); err != nil {
		b.Fatal(err)
	}
	b.ReportMetric(float64(time.Since(began))/1e6, "ms/save")
	began = time.Now()
	node, err = Start(b.Context(), Config{Snapshots: dir})
	if err != nil {
		b.Fatal(err)
	}
	b.ReportMetric(float64(time.Since(began))/1e6, "ms/load")
	b.ReportMetric(float64(snapshotBytes(b, string(dir)))/1e6, "MB")
	if n := node.Metrics().Buckets.Buckets; n != keys {
		b.Errorf("%d buckets restored, want %d", n, keys)
	}
	_ = node.Close()
}

func percentile99(times []int64) float64 {
	slices.Sort(times)
	return float64(times[len(times)*99/100])
}

// snapshotBytes returns the bytes of all snapshots.
func snapshotBytes(b *testing.B, dir string) (bytes int64) {
	files, err := filepath.Glob(filepath.Join(dir, "shoal-*-*-*"))
	if err != nil {
		b.Fatal(err)
	}
	for _, file := range files {
		info, err := os.Stat(file)
		if err != nil {
			b.Fatal(err)
		}
		bytes += info.Size()
	}
	return bytes
}
