package cluster

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster/internal/ownership"
)

// watchedDir knows whether a save is under way.
type watchedDir struct {
	Dir
	begun, ended atomic.Int64 // files
	since        time.Time    // the start of the present save
	took         atomic.Int64 // the last save, in nanoseconds
}

func (f *watchedDir) Save(ctx context.Context, name string, data []byte) error {
	if name == "shoal-secret" {
		return f.Dir.Save(ctx, name, data)
	}
	if f.begun.Add(1)%ownership.Groups == 1 {
		f.since = time.Now()
	}
	defer func() {
		f.took.Store(int64(time.Since(f.since)))
		f.ended.Add(1)
	}()
	return f.Dir.Save(ctx, name, data)
}

// isSaving reports whether a save is under way. Each save has all groups, because all keys change.
func (f *watchedDir) isSaving() bool {
	begun := f.begun.Load()
	return begun%ownership.Groups > 0 || begun != f.ended.Load()
}

// BenchmarkSnapshots saves and restores the quotas of a million keys. The two p99 are the times of
// decisions without and during a save.
func BenchmarkSnapshots(b *testing.B) {
	for b.Loop() {
		saveAndRestore(b, 1_000_000)
	}
}

func saveAndRestore(b *testing.B, keys int) {
	rule := bucket.MustRule("quota", "10000/month")
	dir := &watchedDir{Dir: Dir(b.TempDir())}
	node, err := Start(b.Context(), Config{Snapshots: dir})
	if err != nil {
		b.Fatal(err)
	}
	var quiet, saving []int64
	var early int64 // files that were saved before all keys had a bucket
	for i := 0; dir.ended.Load() < early+3*ownership.Groups || dir.isSaving(); i++ {
		key := strconv.Itoa(i * 7919 % keys)
		began := time.Now()
		if d, err := node.Take(b.Context(), rule, key, 1); err != nil || !d.Allowed {
			b.Fatal(d, err)
		}
		switch took := int64(time.Since(began)); {
		case i < keys:
			early = dir.ended.Load()
		case dir.isSaving():
			saving = append(saving, took)
		default:
			quiet = append(quiet, took)
		}
	}
	b.ReportMetric(float64(dir.took.Load())/1e6, "ms/save")
	b.ReportMetric(percentile99(quiet), "ns-p99")
	b.ReportMetric(percentile99(saving), "ns-p99-saving")
	b.ReportMetric(percentile99(saving)/percentile99(quiet), "p99-ratio")
	b.ReportMetric(float64(slices.Max(saving))/1e6, "ms-max-saving")
	if err := node.Close(); err != nil {
		b.Fatal(err)
	}
	began := time.Now()
	node, err = Start(b.Context(), Config{Snapshots: dir.Dir})
	if err != nil {
		b.Fatal(err)
	}
	b.ReportMetric(float64(time.Since(began))/1e6, "ms/load")
	b.ReportMetric(float64(size(b, string(dir.Dir)))/1e6, "MB")
	if n := node.Metrics().Buckets.Buckets; n != keys {
		b.Errorf("%d buckets restored", n)
	}
	_ = node.Close()
}

func percentile99(times []int64) float64 {
	slices.Sort(times)
	return float64(times[len(times)*99/100])
}

// size returns the bytes of all snapshots.
func size(b *testing.B, dir string) (bytes int64) {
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
