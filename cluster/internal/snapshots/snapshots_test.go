package snapshots

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/testutil/size"
)

// disk is a Storage in memory. Each call returns err.
type disk struct {
	sync.Mutex
	files   map[string][]byte
	err     error
	calls   int
	cramped bool                // only the first part of a snapshot has room
	member  replica.Incarnation // the process that all others see
	started replica.Incarnation // the latest process; they count from 1
	locked  string              // the name of a file that can't be loaded
	kept    string              // the name of a file that can't be deleted
}

func (d *disk) Save(_ context.Context, name string, data []byte) error {
	d.Lock()
	defer d.Unlock()
	d.calls++
	if n, _ := parseName(name); d.cramped && n.part > 0 {
		return errors.New("disk full")
	}
	if d.err == nil {
		d.files[name] = data
	}
	return d.err
}

func (d *disk) Load(_ context.Context, name string) ([]byte, error) {
	d.Lock()
	defer d.Unlock()
	if name == d.locked {
		return nil, fs.ErrPermission
	}
	if d.files[name] == nil {
		return nil, fs.ErrNotExist
	}
	return slices.Clone(d.files[name]), d.err
}

func (d *disk) List(context.Context) ([]string, error) {
	d.Lock()
	defer d.Unlock()
	return slices.Sorted(maps.Keys(d.files)), d.err
}

func (d *disk) Delete(_ context.Context, name string) error {
	d.Lock()
	defer d.Unlock()
	if name == d.kept {
		return fs.ErrPermission
	}
	if d.err == nil {
		delete(d.files, name)
	}
	return d.err
}

// set sets the error of all calls.
func (d *disk) set(err error) {
	d.Lock()
	defer d.Unlock()
	d.err = err
}

// counter stands for buckets and overrides: a text for each partition.
type counter struct {
	sync.Mutex
	texts    map[int]string
	unsaved  bool
	from     map[int]string // the snapshot that a text comes from
	age      time.Duration
	changed  chan struct{}
	override string
}

func (c *counter) set(partition int, text string) {
	c.Lock()
	defer c.Unlock()
	c.texts[partition], c.unsaved = text, true
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

func (c *counter) HasUnsaved() bool {
	c.Lock()
	defer c.Unlock()
	return c.unsaved
}

// CopyAll yields a part for each text.
func (c *counter) CopyAll(int) iter.Seq[[]byte] {
	c.Lock()
	defer c.Unlock()
	c.unsaved = false
	var parts [][]byte
	for _, partition := range slices.Sorted(maps.Keys(c.texts)) {
		parts = append(parts, fmt.Appendf(nil, "%d %s", partition, c.texts[partition]))
	}
	return slices.Values(parts)
}

func (c *counter) CopyChanges(int) []byte { return nil }

func (c *counter) Saved() {}

func (c *counter) AskOwners() {}

func (c *counter) OwnersHaveSaved() bool { return true }

func (c *counter) Refill(load func() bool) { load() }

func (c *counter) SaveAgain() {
	c.Lock()
	defer c.Unlock()
	c.unsaved = true
}

func (c *counter) Restore(name string, copies, _ []byte, age time.Duration) error {
	c.Lock()
	defer c.Unlock()
	var partition int
	var text string
	_, err := fmt.Sscan(string(copies), &partition, &text)
	if text > c.texts[partition] {
		c.texts[partition], c.from[partition] = text, name
		if partition == 1 {
			c.age = age
		}
	}
	return err
}

func (c *counter) NeedsSnapshot(name string) bool {
	c.Lock()
	defer c.Unlock()
	return slices.Contains(slices.Collect(maps.Values(c.from)), name)
}

func (c *counter) Encode() []byte {
	c.Lock()
	defer c.Unlock()
	return []byte(c.override)
}

func (c *counter) Merge(b []byte) ([]byte, error) {
	c.Lock()
	defer c.Unlock()
	c.override = max(c.override, string(b))
	return nil, nil
}

// process is a Saver with its parts.
type process struct {
	*Saver
	*counter
	log      bytes.Buffer
	end      func()
	startErr error
}

// start starts a process that saves to the disk.
func start(t *testing.T, d *disk, key string) *process {
	d.started++
	p := &process{counter: &counter{texts: map[int]string{}, from: map[int]string{}, changed: make(chan struct{}, 1)}}
	p.Saver = New(Config{
		Storage: d, Self: d.started, Buckets: p.counter, Overrides: p.counter,
		Keys:  func(context.Context) ([][]byte, error) { return [][]byte{bytes.Repeat([]byte(key), 32)}, nil },
		Clock: new(clock.Clock),
		IsMember: func(i replica.Incarnation) bool {
			d.Lock()
			defer d.Unlock()
			return i == d.member
		},
		Changed: p.changed, Log: slog.New(slog.NewTextHandler(&p.log, nil)),
	})
	p.startErr = p.Saver.Restore(t.Context())
	ctx, cancel := context.WithCancel(t.Context())
	var loops sync.WaitGroup
	loops.Go(func() { p.Run(ctx) })
	loops.Go(func() { p.Maintain(ctx) })
	p.end = func() {
		cancel()
		loops.Wait()
	}
	t.Cleanup(p.end)
	return p
}

func (p *process) logged(text string) int { return strings.Count(p.log.String(), text) }

func TestChangesAreSaved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{files: map[string][]byte{}}
		a := start(t, d, "k")
		for i := range 5 {
			a.set(1, fmt.Sprint("a", i))
			a.set(2, "b")
			time.Sleep(5 * time.Second)
			synctest.Wait()
			synctest.Wait()
			if b := start(t, d, "k"); b.texts[1] != fmt.Sprint("a", i) || b.texts[2] != "b" || b.age > 5*time.Second {
				t.Errorf("restored %v with age %v, want a%d and b with an age of at most 5s", b.texts, b.age, i)
			}
		}
		calls := d.calls
		time.Sleep(time.Hour)
		synctest.Wait()
		if d.calls != calls {
			t.Error("a save without a change")
		}
		a.end()
		a.set(1, "last0")
		a.override = "off"
		a.Finish()
		time.Sleep(time.Hour)
		synctest.Wait()
		for i := range 5 { // each process deletes what is superseded
			b := start(t, d, "k")
			if b.texts[1] != fmt.Sprint("last", i) || b.override != "off" || b.age != time.Hour {
				t.Errorf("restored %v and %q with age %v, want last%d and off with age 1h", b.texts, b.override, b.age, i)
			}
			time.Sleep(4 * time.Second) // until it knows the members
			b.set(1, fmt.Sprint("last", i+1))
			b.end()
			b.Finish()
			time.Sleep(time.Hour)
			synctest.Wait()
			if len(d.files) > 7 { // three snapshots of two parts, and the overrides
				t.Errorf("%d files are left, want at most 7", len(d.files))
			}
		}
	})
}

func TestFailingStorage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{files: map[string][]byte{}, err: errors.New("disk full")}
		p := start(t, d, "k")
		p.set(1, "a")
		time.Sleep(time.Minute)
		synctest.Wait()
		if n := p.logged("can't be saved"); n != 1 || !strings.Contains(p.log.String(), "disk full") {
			t.Errorf("the log says %d times that snapshots can't be saved:\n%s", n, &p.log)
		}
		if m := p.Saver.Metrics(); m.Errors < 10 || m.Unsaved < 50*time.Second || len(d.files) > 0 {
			t.Errorf("Metrics() = %+v with %d files, want Errors >= 10, Unsaved >= 50s and no files", p.Saver.Metrics(), len(d.files))
		}
		d.set(nil)
		time.Sleep(5 * time.Second)
		synctest.Wait()
		if len(d.files) != 1 || p.Saver.Metrics().Unsaved != 0 || p.logged("can be saved again") != 1 {
			t.Errorf("%d files after the fault, want 1, nothing unsaved and the recovery logged once:\n%s", len(d.files), &p.log)
		}
	})
}

func TestRepeatedErrorIsLoggedOnce(t *testing.T) {
	for name, begin := range map[string]func(*process, *disk){
		"read-only":   func(_ *process, d *disk) { d.set(fs.ErrPermission) },
		"removed":     func(_ *process, d *disk) { d.set(fs.ErrNotExist) },
		"nearly full": func(_ *process, d *disk) { d.cramped = true },
	} {
		synctest.Test(t, func(t *testing.T) {
			d := &disk{files: map[string][]byte{}}
			p := start(t, d, "k")
			p.end()
			for i := range 6 {
				if i == 2 {
					p.log.Reset()
					begin(p, d)
				}
				p.set(1, "a")
				p.set(2, "a")
				p.Finish()
			}
			if p.logged("\n") != 1 || p.Saver.Metrics().Errors == 0 {
				t.Errorf("%s: Metrics() = %+v, want errors and one line in the log:\n%s", name, p.Saver.Metrics(), &p.log)
			}
		})
	}
}

// A snapshot goes when the owners have its buckets, unless the snapshot belongs to a member.
func TestRestoredSnapshotsAreDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const delivered, ofMember, needed = 0, 1, 2
		d := &disk{files: map[string][]byte{}}
		var names []string
		for partition := range 3 {
			p := start(t, d, "k")
			if found := p.logged("has no snapshots") == 0; found != (partition > 0) {
				t.Errorf("process %d found snapshots = %t, want %t; the log:\n%s", partition, found, partition > 0, &p.log)
			}
			p.end()
			clear(p.texts)
			p.set(partition, "a")
			p.Finish()
			names = append(names, p.saving.current.parts...)
			if partition == ofMember {
				d.member = p.Self
			}
		}
		p := start(t, d, "k")
		p.Lock()
		p.from = map[int]string{needed: names[needed]}
		p.Unlock()
		time.Sleep(3 * orphanCheckInterval)
		if left, _ := d.List(t.Context()); !slices.Equal(left, names[delivered+1:]) {
			t.Errorf("List() = %q, want %q", left, names[delivered+1:])
		}
	})
}

// A Reload reads the snapshots of members once, even if another file can never be read.
func TestReloadEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locked := snapshotName{writer: 1 << 60}.String()
		d := &disk{files: map[string][]byte{locked: {0}}, locked: locked}
		member, p := start(t, d, "k"), start(t, d, "k")
		d.member = member.Self
		member.set(1, "a")
		time.Sleep(2 * saveInterval)
		p.Reload()
		time.Sleep(saveInterval)
		member.set(1, "b")
		time.Sleep(3 * orphanCheckInterval)
		p.end()
		if p.texts[1] != "a" {
			t.Errorf("Reload() restored %q, want a", p.texts[1])
		}
	})
}

func TestUnusableSnapshots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{files: map[string][]byte{}}
		a := start(t, d, "k")
		a.set(1, "a")
		time.Sleep(5 * time.Second)
		synctest.Wait()
		a.end()
		name := slices.Collect(maps.Keys(d.files))[0]
		good := d.files[name]
		check := func(key string, data []byte, want string) {
			t.Helper()
			d.files[name] = data
			p := start(t, d, key)
			if p.IsRestored() || (p.startErr != nil) != (p.logged("another Cluster") > 0) {
				t.Errorf("IsRestored() = %t, Restore() = %v; want false, and an error only for another key", p.IsRestored(), p.startErr)
			}
			p.end()
			if len(p.texts) > 0 || p.Saver.Metrics().Unusable != 1 || p.logged("can't be restored") != 1 || p.logged(want) == 0 || d.files[name] == nil {
				t.Errorf("restored %v, want nothing, one unusable file that is kept, and %q in the log:\n%s", p.texts, want, &p.log)
			}
		}
		for bit := range 8 * len(good) {
			data := slices.Clone(good)
			data[bit/8] ^= 1 << (bit % 8)
			check("k", data, "snapshot")
		}
		for length := range good {
			check("k", good[:length], "snapshot")
		}
		check("x", good, "another Cluster, Secret")
		check("k", []byte("photo of a cat"), "not a snapshot")
		check("k", []byte(magic+"9 and so on"), "another version")

		d.files[name], d.files["holiday.jpg"] = good, nil
		if p := start(t, d, "k"); p.texts[1] != "a" {
			t.Errorf("restored %v, want a in partition 1", p.texts)
		}
	})
}

// The first process saves its secret, and all others use that secret. A secret that can't be read
// is never replaced.
func TestSecret(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{files: map[string][]byte{secretName: {}}} // an empty file is no secret
		for _, own := range []string{"first", "second"} {
			if secret, err := Secret(t.Context(), d, []byte(own)); string(secret) != "first" || err != nil {
				t.Errorf("Secret(%q) = %q, %v; want first", own, secret, err)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		d.set(errors.New("unreachable"))
		if _, err := Secret(ctx, d, []byte("third")); !errors.Is(err, d.err) {
			t.Errorf("Secret(failing storage) = %v, want %v", err, d.err)
		}
		d.set(nil)
		if secret, err := Secret(t.Context(), d, []byte("third")); string(secret) != "first" || err != nil {
			t.Errorf("Secret(recovered storage) = %q, %v; want first", secret, err)
		}
	})
}

// A slow Storage can't stop Close, and the log says that charges are lost.
func TestHangingStorage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := start(t, &disk{files: map[string][]byte{}}, "k")
		p.end()
		p.Storage = hanging{p.Storage}
		p.counter.set(1, "a")
		began := time.Now()
		err := p.Finish()
		if took := time.Since(began); err == nil || took > 10*time.Second || p.logged("can't be saved") != 1 || p.Saver.Metrics().Errors != 1 {
			t.Errorf("Finish() = %v after %v with %+v, want an error within 10s, counted and logged once:\n%s", err, took, p.Saver.Metrics(), &p.log)
		}
	})
}

type hanging struct{ Storage }

func (hanging) Save(ctx context.Context, _ string, _ []byte) error {
	<-ctx.Done()
	return ctx.Err()
}

// If the clock went backwards, the age is negative.
func TestClockWentBackwards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{files: map[string][]byte{}}
		keys, name := newKeyring(bytes.Repeat([]byte("k"), 32)), snapshotName{writer: 1 << 60, number: 1}
		d.files[name.String()] = keys.seal(name, []byte("1 a"), time.Now().Add(time.Hour))
		if p := start(t, d, "k"); p.texts[1] != "a" || p.age != -time.Hour {
			t.Errorf("restored %v with age %v, want a with age -1h", p.texts, p.age)
		}
	})
}

// Reload brings back the buckets of other replicas, even if they were restored before. One that has
// just crashed may still look like a member.
func TestReload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{files: map[string][]byte{}}
		gone, member := start(t, d, "k"), start(t, d, "k")
		d.Lock()
		d.member = member.Self
		d.Unlock()
		gone.set(1, "a")
		member.set(2, "a")
		time.Sleep(5 * time.Second)
		p := start(t, d, "k")
		p.Lock()
		clear(p.texts)
		p.Unlock()
		p.Reload()
		synctest.Wait()
		if !maps.Equal(p.texts, map[int]string{1: "a", 2: "a"}) {
			t.Errorf("Reload() restored %v, want a in partitions 1 and 2", p.texts)
		}
	})
}

// The snapshots of other processes may be the last copies, until their buckets are saved again.
func TestRestoredSnapshotsStayUntilSavedAgain(t *testing.T) {
	size.Long(t)
	for name, happen := range map[string]func(*process, *disk){
		"saves fail": func(p *process, _ *disk) {
			p.set(2, "a")
			time.Sleep(time.Hour)
		},
		"the writer has just left": func(_ *process, d *disk) {
			time.Sleep(orphanCheckInterval - time.Second)
			d.Lock()
			d.member = 0
			d.Unlock()
			time.Sleep(10 * time.Second)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := &disk{files: map[string][]byte{}}
			writer := start(t, d, "k")
			writer.set(1, "a")
			time.Sleep(5 * time.Second)
			d.Lock()
			d.cramped = name == "saves fail"
			if !d.cramped {
				d.member = writer.Self
			}
			d.Unlock()
			p := start(t, d, "k")
			p.Lock()
			clear(p.from) // delivered
			p.Unlock()
			happen(p, d)
			if left, _ := d.List(t.Context()); !slices.Contains(left, snapshotName{writer: writer.Self, number: 1}.String()) {
				t.Errorf("%s: List() = %q, want it to include the writer's snapshot", name, left)
			}
		})
	}
}

func TestNamesAreBounded(t *testing.T) {
	var l nameList
	for range maxNames {
		l.add("a", "b", "c")
	}
	if n := len(l.take()); n != maxNames {
		t.Errorf("take() returned %d names, want %d", n, maxNames)
	}
}

// stuck is a Storage whose loads and deletions ignore their context.
type stuck struct {
	Storage
	calls atomic.Int64
	end   chan struct{}
}

func (s *stuck) Delete(context.Context, string) error {
	s.calls.Add(1)
	<-s.end
	return nil
}

func (s *stuck) Load(ctx context.Context, name string) ([]byte, error) {
	return nil, s.Delete(ctx, name)
}

func TestHungLoadsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{files: map[string][]byte{}}
		p := start(t, d, "k")
		p.end()
		for i := range 100 {
			d.files[snapshotName{writer: 9, number: 1 + i}.String()] = nil
		}
		storage := &stuck{Storage: d, end: make(chan struct{})}
		defer close(storage.end)
		p.Storage = storage
		p.Reload()
		p.loadPending(t.Context())
		if calls := storage.calls.Load(); calls != maxLoads {
			t.Errorf("%d calls of Load hang, want %d", calls, maxLoads)
		}
	})
}

func TestHungDeletionsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := start(t, &disk{files: map[string][]byte{}}, "k")
		p.end()
		storage := &stuck{Storage: p.Storage, end: make(chan struct{})}
		defer close(storage.end)
		p.Storage = storage
		for i := range 1000 {
			p.discard(fmt.Sprint(i))
		}
		p.deleteObsolete(t.Context())
		if calls := storage.calls.Load(); calls != maxDeletes || p.logged("can't be deleted") != 1 {
			t.Errorf("%d calls of Delete hang, want %d and one warning in the log:\n%s", calls, maxDeletes, &p.log)
		}
	})
}

// slowAtFirst is a Storage whose first save ignores its context, and takes half a second.
type slowAtFirst struct {
	Storage
	saves atomic.Int64
}

func (s *slowAtFirst) Save(ctx context.Context, name string, data []byte) error {
	if s.saves.Add(1) == 1 {
		time.Sleep(time.Second / 2)
	}
	return s.Storage.Save(ctx, name, data)
}

func TestSaveThatTheEndInterruptsLeavesNoFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{files: map[string][]byte{}}
		p := start(t, d, "k")
		synctest.Wait()
		p.Storage = &slowAtFirst{Storage: d}
		p.counter.set(1, "a")
		time.Sleep(saveInterval + time.Millisecond)
		p.end()
		err := p.Finish()
		time.Sleep(time.Second)
		if names, _ := d.List(t.Context()); err != nil || len(names) != 1 {
			t.Errorf("Finish() = %v with the files %q, want nil with one file", err, names)
		}
	})
}

func TestUndeletableSnapshotStopsNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{files: map[string][]byte{}}
		p := start(t, d, "k")
		for i := range 20 {
			p.set(1, fmt.Sprint(i))
			time.Sleep(5 * time.Second)
			synctest.Wait()
			if i == 0 {
				d.kept = slices.Min(slices.Collect(maps.Keys(d.files)))
			}
			if len(d.files) > 5 {
				t.Fatalf("%d files are left after %d saves, want at most 5", len(d.files), i+1)
			}
		}
		if p.logged("can't be deleted") != 1 {
			t.Errorf("want one warning about the failed deletion, got the log:\n%s", &p.log)
		}
	})
}

// A new replica takes all writers for gone until it knows the members.
func TestSnapshotOfANewMemberStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{files: map[string][]byte{}}
		writer := start(t, d, "k")
		writer.set(1, "a")
		time.Sleep(5 * time.Second)
		p := start(t, d, "k")
		p.Lock()
		clear(p.from) // delivered
		p.Unlock()
		p.Leave()
		synctest.Wait()
		d.Lock()
		d.member = writer.Self
		d.Unlock()
		p.end()
		if left, _ := d.List(t.Context()); len(left) != 1 {
			t.Errorf("List() = %q, want one snapshot", left)
		}
	})
}
