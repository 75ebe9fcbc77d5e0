package overrides

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/shoal-dev/shoal/internal/pb"
	"github.com/shoal-dev/shoal/internal/testutil/size"
)

// replicaTable is a Table with a clock of its own.
type replicaTable struct {
	*Table
	now     time.Time
	inForce []*pb.Override
	log     strings.Builder
}

func newTable() *replicaTable {
	r := &replicaTable{now: time.Unix(1e9, 0)}
	r.Table = New(Config{
		Changed: func(all []*pb.Override) { r.inForce = all }, Wall: func() time.Time { return r.now },
		Log: slog.New(slog.NewTextHandler(&r.log, nil)),
	})
	return r
}

func (r *replicaTable) add(rule string, lasts time.Duration) (uint64, error) {
	return r.Add(&pb.Override{Rule: []byte(rule), Until: r.now.Add(lasts).UnixNano()}, func(*pb.Override) bool { return true })
}

// Replicas add and end overrides, their clocks step in both directions, and tables of any age
// arrive. No override comes back at a replica that has seen its end, and all tables are equal after
// an exchange.
func TestNoOverrideComesBack(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		tables := []*replicaTable{newTable(), newTable(), newTable()}
		old, hasEnded := [][]byte{nil}, map[string]bool{}
		for range 40 {
			i := rapid.IntRange(0, 2).Draw(t, "replica")
			r := tables[i]
			switch rapid.IntRange(0, 4).Draw(t, "step") {
			case 0:
				_, _ = r.add(rapid.SampledFrom([]string{"", "a", "b"}).Draw(t, "rule"), time.Duration(rapid.IntRange(1, 9).Draw(t, "hours"))*time.Hour)
			case 1:
				if len(r.inForce) > 0 {
					_ = r.End(r.inForce[0].Id, fmt.Append(nil, i))
				}
			case 2:
				r.now = r.now.Add(time.Duration(rapid.IntRange(-3, 4).Draw(t, "hours")) * time.Hour)
			case 3:
				_, _ = r.Merge(old[rapid.IntRange(0, len(old)-1).Draw(t, "table")])
			case 4: // each replica may add the same override
				same := &pb.Override{Id: 1, Until: time.Unix(1e9, 0).Add(9 * time.Hour).UnixNano(), By: fmt.Append(nil, i)}
				_, _ = r.Add(same, func(*pb.Override) bool { return true })
			}
			old = append(old, r.Encode())
			for _, e := range r.List() {
				hasEnded[fmt.Sprint(i, e.Id)] = hasEnded[fmt.Sprint(i, e.Id)] || !e.IsInForce()
			}
			for _, o := range r.inForce {
				if hasEnded[fmt.Sprint(i, o.Id)] {
					t.Fatalf("%v is in force again", o)
				}
			}
		}
		for _, i := range []int{1, 2, 1} {
			answer, _ := tables[i].Merge(tables[0].Encode())
			_, _ = tables[0].Merge(answer)
		}
		if !bytes.Equal(tables[0].Encode(), tables[1].Encode()) || !bytes.Equal(tables[0].Encode(), tables[2].Encode()) {
			t.Fatal("the tables differ")
		}
	})
}

func TestTableOfOverridesIsBounded(t *testing.T) {
	size.Long(t)
	a, b := newTable(), newTable()
	for i := range MaxPerScope {
		_, errA := a.add(fmt.Sprint("a", i), time.Duration(2+i)*time.Minute)
		_, errB := b.add(fmt.Sprint(i), time.Duration(2+i)*time.Minute+time.Second)
		if err := errors.Join(errA, errB); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := a.add("one more", time.Hour); !errors.Is(err, ErrFull) {
		t.Errorf("Add(to a full table) = %v, want ErrFull", err)
	}
	for i := range maxEndedOverrides + 9 {
		if id, err := a.add("", time.Hour-time.Duration(i)); err != nil || !a.entries[id].IsInForce() || a.entries[id].Override == nil {
			t.Fatalf("Add(kill switch %d) = %v, want no error and the override in force", i, err)
		}
	}
	answer, _ := b.Merge(a.Encode())
	_, _ = a.Merge(answer)
	first := a.now.Add((2 + MaxPerScope/2) * time.Minute).UnixNano()
	for _, e := range a.sorted(oneRule.holds) {
		if e.Until < first {
			t.Fatalf("%v ends first, and has stayed", e)
		}
	}
	if len(a.entries) != MaxPerScope+1+maxEndedOverrides || !bytes.Equal(a.Encode(), b.Encode()) || !strings.Contains(b.log.String(), "dropped=1000") {
		t.Errorf("merged tables have %d and %d entries, want equal tables of %d and dropped=1000 in the log:\n%s", len(a.entries), len(b.entries), MaxPerScope+1+maxEndedOverrides, &b.log)
	}
	a.now = a.now.Add(24 * time.Hour)
	if _, err := a.add("one more", time.Hour); err != nil || len(a.entries) != 1+maxEndedOverrides {
		t.Errorf("Add(after all expired) = %v with %d entries, want nil with %d", err, len(a.entries), 1+maxEndedOverrides)
	}
}

func TestOverridesOfKeysLeaveRoom(t *testing.T) {
	size.Long(t)
	r := newTable()
	addForKey := func(i int) error {
		_, err := r.Add(&pb.Override{Rule: []byte("api"), Key: fmt.Append(nil, i), Until: r.now.Add(time.Hour).UnixNano()}, nil)
		return err
	}
	for i := range MaxPerScope {
		_ = addForKey(i)
	}
	if err := addForKey(MaxPerScope); !errors.Is(err, ErrFull) {
		t.Errorf("Add(one key too many) = %v, want ErrFull", err)
	}
	if _, err := r.add("api", time.Minute); err != nil {
		t.Errorf("Add(whole rule) = %v, want nil", err)
	}
	var old []byte
	for len(r.inForce) > 0 {
		if len(r.inForce) == 1 {
			old = r.Encode()
		}
		r.now = r.now.Add(time.Millisecond)
		_ = r.End(r.inForce[0].Id, []byte("ann"))
	}
	_, _ = r.Merge(old)
	if len(r.inForce) > 0 {
		t.Errorf("%v is in force again", r.inForce)
	}
	if err := addForKey(MaxPerScope); err != nil {
		t.Errorf("Add(key, after all were ended) = %v, want nil", err)
	}
}

func TestUnreadableOverrideCostsOnlyItself(t *testing.T) {
	r := newTable()
	until := r.now.Add(time.Hour).UnixNano()
	_, err := r.Merge(pb.Append(nil, &pb.Overrides{Overrides: []*pb.Override{{Id: 1, Until: until, Note: make([]byte, maxOverrideBytes)}, {Id: 2, Until: until}}}))
	if err == nil || len(r.inForce) != 1 {
		t.Errorf("Merge(one oversized, one valid) = %v with %v in force, want an error and one in force", err, r.inForce)
	}
}

// An override has expired, and then all clocks step back. A replica that joins doesn't take it for
// running.
func TestClockStepRevivesNoOverride(t *testing.T) {
	old, joiner := newTable(), newTable()
	_, _ = old.add("api", time.Hour)
	old.now = old.now.Add(2 * time.Hour)
	old.List()
	old.now = joiner.now
	answer, _ := old.Merge(nil)
	_, _ = joiner.Merge(answer)
	if len(joiner.inForce) > 0 || len(joiner.List()) != 1 {
		t.Errorf("after Merge(expired override): %v in force and %d listed, want none in force and 1 listed", joiner.inForce, len(joiner.List()))
	}
}
