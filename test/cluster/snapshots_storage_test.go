package cluster_test

import (
	"context"
	"errors"
	"maps"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/operator"
	"github.com/shoal-dev/shoal/internal/testutil/setup"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/test/sim"
)

// trouble runs before each call of a storage, and may delay or fail it. method is "save", "load",
// "list" or "delete".
type trouble func(ctx context.Context, method, name string) error

// troubled is a disk with a trouble.
type troubled struct {
	*disk
	before trouble
}

func (d troubled) Save(ctx context.Context, name string, data []byte) error {
	if err := d.before(ctx, "save", name); err != nil {
		return err
	}
	return d.disk.Save(ctx, name, data)
}

func (d troubled) Load(ctx context.Context, name string) ([]byte, error) {
	if err := d.before(ctx, "load", name); err != nil {
		return nil, err
	}
	return d.disk.Load(ctx, name)
}

func (d troubled) List(ctx context.Context) ([]string, error) {
	if err := d.before(ctx, "list", ""); err != nil {
		return nil, err
	}
	return d.disk.List(ctx)
}

func (d troubled) Delete(ctx context.Context, name string) error {
	if err := d.before(ctx, "delete", name); err != nil {
		return err
	}
	return d.disk.Delete(ctx, name)
}

// delayed delays the calls that match a pattern for "method name".
func delayed(pattern string, d time.Duration) trouble {
	calls := regexp.MustCompile(pattern)
	return func(ctx context.Context, method, name string) error {
		if !calls.MatchString(method + " " + name) {
			return nil
		}
		select {
		case <-time.After(d):
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// failing fails the calls that match a pattern for "method name".
func failing(pattern string) trouble {
	calls := regexp.MustCompile(pattern)
	return func(_ context.Context, method, name string) error {
		if calls.MatchString(method + " " + name) {
			return errGone
		}
		return nil
	}
}

func (d *disk) count() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.files)
}

// closeAll closes all replicas at once, and returns their errors.
func closeAll(s *sim.Cluster) error {
	errs := make([]error, len(s.Replicas))
	var all sync.WaitGroup
	for i, r := range slices.Clone(s.Replicas) {
		s.Remove(r)
		all.Go(func() { errs[i] = r.Close() })
	}
	all.Wait()
	return errors.Join(errs...)
}

// Whatever the storage does, Close has saved all changes, or returns an error.
func TestCloseSavesOrFails(t *testing.T) {
	sim.Long(t)
	for name, tt := range map[string]struct {
		trouble trouble
		saves   bool
	}{
		"each call takes 400 ms":  {delayed(".", 400*time.Millisecond), true},
		"each save takes 4 s":     {delayed("save", 4*time.Second), true},
		"deletions hang":          {delayed("delete", time.Hour), true},
		"lists hang":              {delayed("list", time.Hour), true},
		"some saves fail by luck": {failing(`save .*-\d*[02468]$`), true},
		"each save takes 11 s":    {delayed("save", 11*time.Second), false},
		"saves fail":              {failing("save"), false},
		"saves hang":              {delayed("save", time.Hour), false},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "each call takes 400 ms" {
				sim.Long(t)
			}
			sim.Run(t, func(s *sim.Cluster) {
				shared, keys := newDisk(), keysOf(160)
				s.Start(2, saved(troubled{shared, tt.trouble}))
				s.Settle()
				for range 3 {
					time.Sleep(3 * time.Second)
					takeEach(s, keys, 10)
				}
				if err := closeAll(s); (err == nil) != tt.saves {
					s.Errorf("Close() = %v, want success: %t", err, tt.saves)
				}

				r := s.Start(1, saved(shared))[0]
				s.Settle()
				lost := slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return r.Left(monthly, key) == 70 })
				if tt.saves && len(lost) > 0 {
					s.Errorf("%d keys have lost charges", len(lost))
				}
			})
		})
	}
}

// A name that can't be deleted or loaded holds up no other name, no save, and no start.
func TestTroubleWithOneName(t *testing.T) {
	sim.Long(t)
	const first = ` shoal-\w+-000-1$` // of each process
	for name, tt := range map[string]struct {
		trouble  trouble
		maxFiles int
		maxStart time.Duration
	}{
		"its deletion fails":        {failing("delete" + first), 10, time.Second},
		"its deletion hangs":        {delayed("delete"+first, time.Hour), 10, time.Second},
		"it can't be read any more": {failing("(load|delete)" + first), 10, time.Second},
		"all its calls hang":        {delayed("(load|delete)"+first, time.Hour), 10, 11 * time.Second},
		"all deletions fail":        {failing("delete"), 1000, time.Second},
		"all deletions are slow":    {delayed("delete", 2*time.Second), 10, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				shared, keys := newDisk(), keysOf(160)
				for run := range int64(2) {
					storage := &mount{disk: shared}
					began := time.Now()
					r := startSaved(s, troubled{shared, func(ctx context.Context, method, name string) error {
						if storage.gone.Load() {
							return errGone
						}
						return tt.trouble(ctx, method, name)
					}})
					if took := time.Since(began); took > tt.maxStart {
						s.Errorf("Start took %v, want at most %v", took, tt.maxStart)
					}
					for i := range int64(5) {
						time.Sleep(time.Minute)
						for _, key := range keys {
							wantLeft(s, r, monthly, key, 100-5*run-i)
							r.MustTake(monthly, key, 1)
						}
					}
					time.Sleep(maxSaveDelay)
					storage.gone.Store(true) // like kill -9
					_ = r.Close()
					if files := shared.count(); files > tt.maxFiles {
						s.Errorf("the storage holds %d files, want at most %d", files, tt.maxFiles)
					}
				}
			})
		})
	}
}

// After the three steps of the documentation, the snapshots are under the next secret, and the
// holder of the first secret can't add any.
func TestSnapshotsFollowTheSecret(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		const leaked, next = "4be1c07a92d35f68", "d92a6f31b8c7054e"
		secrets := func(storage cluster.Storage, secret, accepted string) sim.Option {
			return func(c *cluster.Config) {
				c.Secret, c.AcceptSecrets, c.DigestKey = []byte(secret), [][]byte{[]byte(accepted)}, []byte(leaked)
				c.Snapshots = storage
			}
		}
		shared, keys := newDisk(), keysOf(20)
		s.Start(1, secrets(shared, leaked, ""), func(c *cluster.Config) { c.DigestKey = nil })
		s.Settle()
		takeEach(s, keys, 60)
		setup.Must(s, operator.Change(s.Any().Node, bucket.MustRule("api", "1/day"), "2/day"))
		for _, step := range [][2]string{{leaked, next}, {next, leaked}, {next, ""}} {
			former := s.Any()
			r := s.Start(1, secrets(shared, step[0], step[1]))[0]
			s.Settle()
			takeEach(s, keys, 1)
			time.Sleep(maxSaveDelay) // snapshots that the successor hasn't seen
			s.Leave(former)
			if step[1] == leaked {
				time.Sleep(3*time.Minute + maxSaveDelay)
			}
			if found := warnings(r); found != nil {
				s.Errorf("warnings = %q, want none", found)
			}
		}
		if err := closeAll(s); err != nil {
			s.Error(err)
		}

		forged := newDisk()
		stranger := s.Start(1, secrets(forged, leaked, ""))[0]
		s.Settle()
		setup.Must(s, operator.Change(stranger.Node, nil, "mode off"))
		takeEach(s, keys, 100)
		s.Leave(stranger)
		maps.Copy(shared.files, forged.files)

		r := s.Start(1, secrets(shared, next, ""))[0]
		s.Settle()
		wantEach(s, keys, 37)
		if overrides := r.Overrides(); len(overrides) != 1 || overrides[0].By != "operator" {
			s.Errorf("Overrides() = %+v, want one, by operator", overrides)
		}
		if unusable := r.Metrics().Snapshots.Unusable; unusable != int64(forged.count()) {
			s.Errorf("%d of %d forged snapshots are unusable", unusable, forged.count())
		}
	})
}
