//go:build root

package hosts

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/promise"
	"github.com/shoal-dev/shoal/test/processes/child"
	"github.com/shoal-dev/shoal/test/processes/replica"
)

// quotas are keys that outlive a restart of all replicas.
var quotas = replica.Keys{Limit: "1000/month fixed", Count: 1000}

// restartAll ends all replicas at once, and starts some of them, again and again.
func (l *testbed) restartAll() {
	for _, s := range []struct {
		kill     bool
		replicas int // that start afterwards
	}{{false, 5}, {true, 5}, {false, 3}, {true, 5}, {false, 1}, {false, 5}} {
		before, err := replica.ChargeAll(quotas, 10, l.processes()...)
		l.check(err)
		if s.kill {
			time.Sleep(promise.MaxSaveDelay)
		} else {
			l.check(child.DoAll(l.processes(), "Close", child.Same(child.None{})))
		}
		l.killAll()
		l.startAll(l.hosts[:s.replicas])
		l.settle()
		after, err := replica.ReadLedger(l.processes()[0], quotas)
		l.check(err)
		if !slices.Equal(before, after) {
			l.Errorf("%+v: the counts have changed; %d of %d keys have more tokens than before", s, before.Forgotten(after, 0), quotas.Count)
		}
	}
}

// useFaultyDisk gives a full and then a read-only disk to the replicas. All requests must be
// decided.
func (l *testbed) useFaultyDisk() {
	disk := filepath.Join(l.dir, "disk")
	l.check(os.Mkdir(disk, 0o700))
	l.must("", "mount", "-t", "tmpfs", "-o", "size=16k", "none", disk)
	defer l.must("", "umount", "--lazy", disk)
	defer l.killAll()
	defer func(dir string) { l.snapshots = dir }(l.snapshots)
	l.snapshots = disk
	for _, flags := range []uintptr{0, syscall.MS_RDONLY} {
		l.killAll()
		l.check(syscall.Mount("none", disk, "tmpfs", syscall.MS_REMOUNT|flags, "size=16k"))
		l.start()
		_, err := replica.ChargeAll(quotas, 10, l.processes()...)
		l.check(err)
		l.check(replica.Await(func(states []replica.State) error {
			if !slices.ContainsFunc(states, func(s replica.State) bool { return s.Snapshots.Errors > 0 }) {
				return errors.New("no metric shows the errors of the disk")
			}
			return nil
		}, l.processes()...))
		_, err = replica.ChargeAll(quotas, 10, l.processes()...)
		l.check(err)
	}
}
