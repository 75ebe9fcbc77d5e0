package snapshots

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// stopped starts a process whose saves the test makes itself.
func stopped(t *testing.T, d *disk) *process {
	p := start(t, d, "k")
	p.end()
	return p
}

// The next process finds the overrides, although the one between could delete but not save.
func TestOverridesStayUntilSavedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{files: map[string][]byte{}}
		a := stopped(t, d)
		a.override = "off"
		if err := a.Finish(); err != nil {
			t.Fatal(err)
		}
		b := stopped(t, d)
		b.Storage = refusing{d, func([]byte) bool { return true }}
		if err := b.Finish(); err == nil {
			t.Error("Finish(full disk) = nil, want an error")
		}
		if c := stopped(t, d); c.override != "off" {
			t.Errorf("restored the override %q, want off", c.override)
		}
	})
}

// refusing is a Storage that doesn't save some snapshots.
type refusing struct {
	Storage
	refuses func(data []byte) bool
}

func (r refusing) Save(ctx context.Context, name string, data []byte) error {
	if r.refuses(data) {
		return errors.New("disk full")
	}
	return r.Storage.Save(ctx, name, data)
}

func TestErrorOfAnEarlyBatchCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{files: map[string][]byte{}}
		p := stopped(t, d)
		p.Storage = refusing{d, func(data []byte) bool { return len(data) > 1000 }}
		large := make([]byte, 1000)
		rand.Read(large) // so that compression leaves it large
		p.set(1, string(large))
		for i := range saveConcurrency {
			p.set(2+i, "b")
		}
		if err := p.save(t.Context()); err == nil {
			t.Error("save(first part refused) = nil, want an error")
		}
	})
}

func TestFailedListIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{files: map[string][]byte{}}
		a := stopped(t, d)
		a.set(1, "a")
		if err := a.Finish(); err != nil {
			t.Fatal(err)
		}
		d.set(errors.New("unreachable"))
		b := start(t, d, "k")
		d.set(nil)
		time.Sleep(time.Minute)
		b.end()
		if b.texts[1] != "a" {
			t.Errorf("restored %v, want a in partition 1", b.texts)
		}
	})
}

// After a late answer, another process may have saved its secret.
func TestLateProcessSavesNoSecret(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	d := &disk{files: map[string][]byte{}}
	if _, err := Secret(ctx, d, []byte("late")); err == nil || len(d.files) > 0 {
		t.Errorf("Secret(cancelled context) = %v with %d files, want an error and no files", err, len(d.files))
	}
}

// The replaced snapshot may be the only one with a partition that has just moved to another owner.
func TestReplacedSnapshotStaysForOneSave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{files: map[string][]byte{}}
		p := stopped(t, d)
		for i, want := range []int{1, 2, 2} {
			p.set(1, strings.Repeat("a", i+1))
			err := p.save(t.Context())
			p.deleteAtShutdown(t.Context())
			if err != nil || len(d.files) != want {
				t.Errorf("save %d = %v with %d files, want nil with %d", i+1, err, len(d.files), want)
			}
		}
	})
}

// Otherwise each outage of the storage would leave files behind for as long as the process runs.
func TestFailedDeletionsAreRepeatedAfterOutage(t *testing.T) {
	for _, failed := range []int{1, maxUndeleted, maxUndeleted + 3} {
		synctest.Test(t, func(t *testing.T) {
			d := &disk{files: map[string][]byte{}}
			p := stopped(t, d)
			replace := func(name string) {
				d.files[name] = nil
				p.discard(name)
				p.deleteObsolete(t.Context())
			}
			d.set(errors.New("unreachable"))
			for i := range failed {
				replace(fmt.Sprint(i))
			}
			d.set(nil)
			replace("next")
			if want := max(0, failed-maxUndeleted); len(d.files) != want {
				t.Errorf("%d of %d files are left, want %d", len(d.files), failed, want)
			}
		})
	}
}

// A nearly full disk takes only some parts of each snapshot.
func TestIncompleteSnapshotsReplaceNothingAndDontPileUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{files: map[string][]byte{}}
		p := stopped(t, d)
		for i := range 10 {
			d.cramped = i > 0
			p.set(1, fmt.Sprint(i))
			p.set(2, fmt.Sprint(i))
			err := p.save(t.Context())
			p.deleteAtShutdown(t.Context())
			if (err != nil) != d.cramped || len(d.files) > 3 {
				t.Fatalf("save %d = %v with %d files, want an error for all but save 0, and at most 3 files", i, err, len(d.files))
			}
		}
		if next := stopped(t, d); next.texts[1] != "9" || next.texts[2] != "0" {
			t.Errorf("restored %v, want 9 in partition 1 and 0 in partition 2", next.texts)
		}
	})
}
