package cluster_test

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/test/sim"
)

// hang stands for the user's code that ignores its context. It counts the calls that wait.
type hang struct {
	end   chan struct{}
	calls atomic.Int64
}

func newHang(s *sim.Cluster) *hang {
	h := &hang{end: make(chan struct{})}
	s.Cleanup(func() { close(h.end) })
	return h
}

func (h *hang) wait() {
	h.calls.Add(1)
	<-h.end
}

type hungStorage struct{ *hang }

func (h hungStorage) Save(context.Context, string, []byte) error   { h.wait(); return errGone }
func (h hungStorage) Load(context.Context, string) ([]byte, error) { h.wait(); return nil, errGone }
func (h hungStorage) List(context.Context) ([]string, error)       { h.wait(); return nil, errGone }
func (h hungStorage) Delete(context.Context, string) error         { h.wait(); return errGone }

type hungLog struct {
	slog.Handler
	*hang
}

func (hungLog) Enabled(context.Context, slog.Level) bool    { return true }
func (h hungLog) Handle(context.Context, slog.Record) error { h.wait(); return nil }

// While the user's code hangs, a cluster forms, heals a split, takes over and closes, and few calls
// pile up.
func TestUsersCodeHangs(t *testing.T) {
	sim.Long(t)
	for name, tt := range map[string]struct {
		use  func(*cluster.Config, *hang)
		most int64
	}{
		"Storage": {func(c *cluster.Config, h *hang) { c.Snapshots = hungStorage{h} }, 22},
		"Log":     {func(c *cluster.Config, h *hang) { c.Log = slog.New(hungLog{slog.DiscardHandler, h}) }, 1},
		"Discover": {func(c *cluster.Config, h *hang) {
			c.Discover = func(context.Context) ([]string, error) { h.wait(); return nil, nil }
		}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				var hangs []*hang
				s.Start(3, func(c *cluster.Config) {
					hangs = append(hangs, newHang(s))
					tt.use(c, hangs[len(hangs)-1])
				})
				s.Settle()
				s.Net.Partition(sim.Hosts(s.Replicas[:1]), sim.Hosts(s.Replicas[1:]))
				time.Sleep(20 * time.Second)
				s.Net.HealAll()
				s.Settle()
				for i := range 300 {
					s.Any().MustTake(monthly, fmt.Sprint(i), 1)
					time.Sleep(time.Second / 2)
				}
				s.Kill(s.Replicas[2])
				s.Settle()
				wantLeft(s, s.Any(), monthly, "0", 99)
				began := time.Now()
				_ = s.Replicas[0].Close() // it has saved nothing
				if calls := hangs[0].calls.Load(); calls == 0 || calls > tt.most || time.Since(began) > 22*time.Second {
					t.Errorf("%d calls wait, and Close took %v", calls, time.Since(began))
				}
			})
		})
	}
}

// A flood fills its part of three replicas, and one leaves. A small other rule still finds room.
func TestFloodStaysInItsPartAfterAMove(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		s.Start(3, func(c *cluster.Config) { c.MaxMemory = 2 << 20 })
		s.Settle()
		flooded, other := bucket.MustRule("flooded", "10/day"), bucket.MustRule("other", "1/day")
		for i := range 60_000 {
			key := fmt.Sprint(i)
			for _, r := range s.Replicas {
				if r.Locate(flooded, key).Assigned == r.Name() { // so it takes no time
					r.MustTake(flooded, key, 1)
				}
			}
			if i%1000 == 0 {
				time.Sleep(sim.CopyDelay)
			}
		}
		if s.Replicas[0].Metrics().Buckets.Shared == 0 {
			s.Fatal("the flood has found room")
		}
		leaver := s.Replicas[2]
		s.Remove(leaver)
		_ = leaver.Close() // the others lack room for some copies
		time.Sleep(10 * time.Second)
		denials := 0
		for _, key := range keysOf(3000) {
			if !s.Any().MustTake(other, key, 1).Allowed {
				denials++
			}
		}
		if denials > 0 {
			t.Errorf("%d new keys of another rule are denied", denials)
		}
	})
}
