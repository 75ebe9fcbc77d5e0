package hosts

import (
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// saveTime is the time within which a charge is in a snapshot.
const saveTime = 5 * time.Second

// restartAll ends all replicas at once, and starts some of them, again and again.
func (l *testbed) restartAll() {
	left := int64(100)
	for _, s := range []struct {
		kill     bool
		replicas int // that start afterwards
	}{{false, 5}, {true, 5}, {false, 3}, {true, 5}, {false, 1}, {false, 5}} {
		l.running()[0].ask(command{Do: "use quotas", Tokens: 10})
		left -= 10
		if s.kill {
			time.Sleep(saveTime)
		} else {
			l.all(func(int) command { return command{Do: "close"} })
		}
		for _, h := range l.running() {
			h.kill()
		}
		for _, h := range l.hosts[:s.replicas] {
			h.start()
		}
		l.agree(0)
		l.settle()
		l.all(func(int) command { return command{Do: "check quotas", Tokens: left} })
	}
}

// useFaultyDisk gives a full and then a read-only disk to the replicas. All requests must be decided.
func (l *testbed) useFaultyDisk() {
	disk := filepath.Join(l.dir, "disk")
	if err := os.Mkdir(disk, 0o700); err != nil {
		l.Fatal(err)
	}
	l.must("", "mount", "-t", "tmpfs", "-o", "size=64k", "none", disk)
	defer l.must("", "umount", "--lazy", disk)
	defer func(folder string) { l.snapshots = folder }(l.snapshots)
	l.snapshots = disk
	for _, flags := range []uintptr{0, syscall.MS_RDONLY} {
		if err := syscall.Mount("none", disk, "tmpfs", syscall.MS_REMOUNT|flags, "size=64k"); err != nil {
			l.Fatal(err)
		}
		for _, h := range l.running() {
			h.kill()
		}
		l.start()
		l.hosts[0].ask(command{Do: "use quotas", Tokens: 10})
		time.Sleep(2 * saveTime)
		l.hosts[0].ask(command{Do: "use quotas", Tokens: 10})
		errors := int64(0)
		for _, h := range l.running() {
			errors += h.ask(command{Do: "state"}).Snapshots.Errors
		}
		if errors == 0 {
			l.Error("no metric shows the fault of the disk")
		}
	}
}
