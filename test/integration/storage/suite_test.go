package storage

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

func TestDir(t *testing.T) {
	dir := t.TempDir()
	runSuite(t, func(_ *testing.T, namespace string) cluster.Storage {
		return cluster.Dir(filepath.Join(dir, fmt.Sprintf("%x", namespace)))
	})
}

// runSuite checks the contract of cluster.Storage.
func runSuite(t *testing.T, open func(t *testing.T, namespace string) cluster.Storage) {
	for name, test := range map[string]func(*testing.T, cluster.Storage){
		"blobs":      testBlobs,
		"concurrent": testConcurrentUse,
		"restart":    testRestart,
	} {
		t.Run(name, func(t *testing.T) { test(t, open(t, name)) })
	}
	t.Run("namespaces", func(t *testing.T) {
		namespaces := []string{"api", "API", "api ", "ap%", "'; --"}
		for _, namespace := range namespaces {
			s := open(t, namespace)
			wantNames(t, s)
			setup.Must(t, s.Save(t.Context(), "blob", []byte(namespace)))
		}
		for _, namespace := range namespaces {
			s := open(t, namespace)
			wantBlob(t, s, "blob", []byte(namespace))
			setup.Must(t, s.Delete(t.Context(), "blob"))
		}
	})
}

func testBlobs(t *testing.T, s cluster.Storage) {
	name, large := strings.Repeat("a-B0", 16), make([]byte, 5<<20)
	rand.Read(large)
	for _, data := range [][]byte{[]byte("\x00\xff'\\"), large, nil} {
		setup.Must(t, s.Save(t.Context(), name, data))
		wantBlob(t, s, name, data)
		wantNames(t, s, name)
	}
	for range 2 {
		setup.Must(t, s.Delete(t.Context(), name))
	}
	wantNames(t, s)
	if _, err := s.Load(t.Context(), name); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Load(deleted blob) = %v, want fs.ErrNotExist", err)
	}
}

func testConcurrentUse(t *testing.T, s cluster.Storage) {
	var users sync.WaitGroup
	for i := range 20 {
		users.Go(func() {
			ctx, name, data := t.Context(), fmt.Sprint(i), bytes.Repeat([]byte{byte(i)}, 10_000)
			saveErr := errors.Join(s.Save(ctx, name, data), s.Save(ctx, "common", data))
			wantBlob(t, s, name, data)
			common, loadErr := s.Load(ctx, "common")
			if len(common) != len(data) || len(slices.Compact(common)) != 1 {
				t.Error("a blob isn't whole")
			}
			if err := errors.Join(saveErr, loadErr, s.Delete(ctx, name)); err != nil {
				t.Error(err)
			}
		})
	}
	users.Wait()
	wantNames(t, s, "common")
}

func testRestart(t *testing.T, s cluster.Storage) {
	quota := bucket.MustRule("quota", "100/720h fixed")
	for _, want := range []int64{70, 40, 10} {
		node, err := cluster.Start(t.Context(), cluster.Config{Snapshots: s})
		setup.Must(t, err)
		if d, err := node.Take(t.Context(), quota, "alice", 30); err != nil || d.Remaining != want {
			t.Errorf("%d tokens are left, want %d: %v", d.Remaining, want, err)
		}
		setup.Must(t, node.Close())
	}
}

func wantBlob(t *testing.T, s cluster.Storage, name string, want []byte) {
	t.Helper()
	if data, err := s.Load(t.Context(), name); err != nil || !bytes.Equal(data, want) {
		t.Errorf("%s has %.20q, want %.20q: %v", name, data, want, err)
	}
}

func wantNames(t *testing.T, s cluster.Storage, want ...string) {
	t.Helper()
	if names, err := s.List(t.Context()); err != nil || !slices.Equal(names, want) {
		t.Errorf("the names are %q, want %q: %v", names, want, err)
	}
}
