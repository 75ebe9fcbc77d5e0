package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
)

// One request in spikeEvery has spikeFactor times the work, like a report among lookups.
const spikeEvery, spikeFactor = 100, 30

// newDocument returns about 2 KB of data for handle.
func newDocument() map[string]any {
	document := map[string]any{}
	for i := range 40 {
		document[strconv.Itoa(i)] = []any{"some text of a record", i, map[string]any{"a": 1.5}}
	}
	return document
}

// handle computes and makes garbage: it encodes and decodes the document, on average so many times.
func handle(document map[string]any, times int) {
	n := float64(times) * rand.ExpFloat64()
	if rand.IntN(spikeEvery) == 0 {
		n = float64(times * spikeFactor)
	}
	for range int(n) {
		b, _ := json.Marshal(document) // can't fail for these types
		_ = json.Unmarshal(b, new(any))
	}
}

// limitCPU gives a process a CPU limit with a period of 100 ms, as Kubernetes does. It needs root. Remove
// the directory of the cgroup after the process has ended.
func limitCPU(pid, millicores int) (dir string, err error) {
	root, file, quota := "/sys/fs/cgroup/cpu", "cpu.cfs_quota_us", strconv.Itoa(millicores*100)
	if _, err := os.Stat(filepath.Join(root, file)); err != nil { // cgroup v2
		root, file, quota = "/sys/fs/cgroup", "cpu.max", quota+" 100000"
	}
	dir = filepath.Join(root, fmt.Sprint("shoal-bench-", pid))
	if err := os.Mkdir(dir, 0o755); err != nil {
		return "", fmt.Errorf("-millicores needs root and cgroups: %w", err)
	}
	return dir, errors.Join(
		os.WriteFile(filepath.Join(dir, file), []byte(quota), 0),
		os.WriteFile(filepath.Join(dir, "cgroup.procs"), []byte(strconv.Itoa(pid)), 0),
	)
}
