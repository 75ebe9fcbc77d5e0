package slots

import (
	"testing"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/clock"
)

// After any message from another replica, the answers are possible, and the table still works.
func FuzzSlotsMessages(f *testing.F) {
	f.Add(appendCounts(nil, slotCounts{Digest: key1, Number: 1, Limit: 3, Running: 1, Wanted: 4, Waiting: 2}, slotCounts{Digest: key1, Number: 2, Resets: true, WantsDetails: true}))
	f.Add(appendAnswers(nil, answer{Decided: true, Digest: key1, Number: 1, Granted: 5}))
	f.Add(appendCounts(nil, slotCounts{Digest: key1, Number: 1, Limit: 2, Leases: []lease{{leaseID: leaseID{key1, 1}, Expire: 9}, {leaseID: leaseID{key1, 2}, Expire: 9, Ended: true}}}))
	f.Add(appendLeases(nil, []lease{{leaseID: leaseID{key1, 1}, Expire: 9}}))
	f.Fuzz(func(t *testing.T, payload []byte) {
		table := New(Config{
			Self:    1,
			Owned:   func(int) bool { return true },
			Owner:   func(int) replica.Incarnation { return 1 },
			Now:     func() clock.Instant { return 1 },
			Go:      func(string, func()) {},
			Standby: func(int) replica.Incarnation { return 2 }, MaxLeases: 2,
		})
		k := table.getOrAddKey(key1)
		for range 2 {
			k.queue = append(k.queue, &caller{wantsSlot: true, limit: fixed(2), done: make(chan struct{})})
		}
		if b, err := table.HandleCall(2, CountsKind, payload); err == nil {
			counts, _ := decodeCounts(payload)
			answers, err := decodeAnswers(b)
			if err != nil || len(answers) != len(counts) {
				t.Fatalf("HandleCall() returned %d answers to %d usages, error %v; want one answer each", len(answers), len(counts), err)
			}
			for _, a := range answers {
				if a.Granted < 0 || a.Free < 0 {
					t.Errorf("HandleCall(%+v) answered %+v, want Granted and Free >= 0", counts, a)
				}
			}
		}
		_ = table.Merge(key1Partition, payload)
		if err := table.Merge(key1Partition, table.Append(nil, key1Partition)); err != nil {
			t.Errorf("Merge(Append()) = %v, want nil", err)
		}
		_, _ = table.HandleCall(2, LeaseCopiesKind, payload)
		table.renew()
		table.maintainLeases()
		_, _ = table.HandleCall(2, AnswerKind, payload)
		if k.running < 0 || k.running+int64(len(k.queue)) != 2 {
			t.Errorf("%d requests run and %d callers wait, want 2 in total", k.running, len(k.queue))
		}
	})
}
