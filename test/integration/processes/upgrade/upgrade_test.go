// Package upgrade tests deploys from this release to a next release, and back. With the tag nightly,
// it also tests those from an earlier commit to this release.
package upgrade

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/test/processes/child"
	"github.com/shoal-dev/shoal/test/processes/replica"
)

// buildNext builds this test as the next release. All its protobuf messages have a new field, and
// its frames have a new version with other kinds, which this release can't read.
func buildNext(t *testing.T) (program string) {
	here, err := os.Getwd()
	must(t, err)
	root, dir := filepath.Join(here, "../../../.."), t.TempDir()
	original, changed := filepath.Join(root, "transport/frame.go"), filepath.Join(dir, "frame.go")
	text, err := os.ReadFile(original)
	must(t, err)
	next := string(text)
	for before, after := range map[string]string{
		"Latest = ":       "Latest = 1 + ",
		"= version, kind": "= version, kind^flagIf(version == Latest, 1<<7)",
		"f[1] != kind":    "f[1] != kind^flagIf(f[0] == Latest, 1<<7)",
	} {
		if strings.Count(next, before) != 1 {
			t.Fatalf("transport/frame.go must have the text %q exactly once; update buildNext", before)
		}
		next = strings.Replace(next, before, after, 1)
	}
	must(t, os.WriteFile(changed, []byte(next), 0o600))
	list, err := json.Marshal(map[string]map[string]string{"Replace": {
		original:                                 changed,
		filepath.Join(root, "internal/pb/pb.go"): filepath.Join(here, "testdata/pb.go"),
	}})
	must(t, err)
	overlay, program := filepath.Join(dir, "overlay.json"), filepath.Join(dir, "next")
	must(t, os.WriteFile(overlay, list, 0o600))
	if out, err := exec.Command("go", "test", "-c", "-vet=off", "-ldflags=-s", "-overlay="+overlay, "-o", program, ".").CombinedOutput(); err != nil {
		t.Fatalf("building the next release: %v\n%s", err, out)
	}
	return program
}

// service is a cluster whose keys have all used the same number of tokens.
type service struct {
	t         *testing.T
	written   string // the directory in which the next release records its messages
	snapshots string
	replicas  map[string]*process
	used      int64
}

func newService(t *testing.T, written string) *service {
	return &service{t: t, written: written, replicas: map[string]*process{}}
}

// start starts replicas of a program.
func (s *service) start(program string, names ...string) {
	s.t.Helper()
	for _, name := range names {
		c := replica.Config{Name: name, Snapshots: s.snapshots}
		for _, p := range s.replicas {
			c.Seeds = append(c.Seeds, p.gossip)
		}
		s.replicas[name] = start(s.t, c, child.Options{Program: program, Env: []string{"WRITTEN=" + s.written}})
		s.await()
	}
}

// await waits until all replicas are ready and see each other, and all partitions have an owner.
func (s *service) await() {
	s.t.Helper()
	var all []*child.Process
	for _, p := range s.replicas {
		all = append(all, p.Process)
	}
	must(s.t, replica.Await(replica.Settled, all...))
}

// remove takes a replica out of the service.
func (s *service) remove(name string) *process {
	p := s.replicas[name]
	delete(s.replicas, name)
	return p
}

func (s *service) hasOverride(of replica.State) bool {
	return len(of.Overrides) > 0 && of.Overrides[len(of.Overrides)-1].By == fmt.Sprint(s.used)
}

// check charges each key and changes a override at each replica, and expects all earlier changes.
func (s *service) check(after string) {
	s.t.Helper()
	s.await()
	for _, p := range s.replicas {
		if s.used > 0 {
			p.await("the last override", s.hasOverride)
		}
		s.used++
		must(s.t, child.Do(p.Process, "Set", fmt.Sprint(s.used)))
		for key := range 50 {
			if d := p.take(fmt.Sprint(key)); d.Degraded || d.Remaining != limit-s.used {
				s.t.Fatalf("after %s, key %d at %s: %+v, want %d remaining", after, key, p.Name, d, limit-s.used)
			}
		}
	}
	for _, p := range s.replicas {
		p.await("the last override", s.hasOverride)
	}
}

// Nothing is forgotten when buckets pass from one release to the other, in either direction.
func TestUpgradeAndRollback(t *testing.T) {
	this, next, written := os.Args[0], buildNext(t), t.TempDir()
	t.Run("transfers", func(t *testing.T) {
		s := newService(t, written)
		s.start(this, "a", "b")
		s.check("the start")
		for _, program := range []string{next, this} {
			for _, name := range []string{"a", "b"} {
				s.remove(name).stop()
				s.start(program, name)
				s.check("a restart of " + name)
			}
		}
	})
	t.Run("copies", func(t *testing.T) {
		s := newService(t, written)
		s.start(this, "a")
		for _, program := range []string{next, this} {
			former := slices.Collect(maps.Keys(s.replicas))[0]
			s.start(program, former+"a")
			s.check("a join")
			s.remove(former).crash()
			s.check("the crash of " + former)
		}
	})
	t.Run("snapshots", func(t *testing.T) {
		s := newService(t, written)
		s.snapshots = t.TempDir()
		for _, program := range []string{this, next, this} {
			s.start(program, "a")
			s.check("a restart of all")
			s.remove("a").stop()
		}
	})
	for _, message := range []string{"TRANSFER", "COPY_BUCKETS", "Copy", "Snapshot", "SavedPartition", "Metadata", "Override"} {
		if _, err := os.Stat(filepath.Join(written, message)); err != nil {
			t.Errorf("the next release has never written the new field in %s", message)
		}
	}
}
