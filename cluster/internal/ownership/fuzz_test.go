package ownership

import (
	"log/slog"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/partition"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/cluster/internal/reports"
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/pb"
	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/ring"
	"github.com/shoal-dev/shoal/transport"
)

// fuzzTime is the time of all messages.
const fuzzTime = clock.Instant(time.Second)

func newFuzzed() *Ownership {
	return New(Config{
		Self: 1, Store: store.New(store.Config{TrackChanges: true}), Answers: new(transport.AnswerCache), Slots: noSlots{},
		Now: func() clock.Instant { return fuzzTime }, Log: slog.New(slog.DiscardHandler), Go: func(string, func()) {},
		IsCutOff:    func(replica.Incarnation) bool { return true },
		SilentSince: func(replica.Incarnation) clock.Instant { return 0 },
	})
}

// beforeFirstView returns a replica that has no view yet, but has accepted a transfer of
// partition 0.
func beforeFirstView(t *testing.T) *Ownership {
	o, version := newFuzzed(), &pb.Version{Counter: 1, Incarnation: 1}
	transfer := &pb.PartitionMessage{
		Kind: pb.PartitionMessage_TRANSFER, Version: version,
		Copy: &pb.Copy{Position: &pb.Position{Version: version, Seq: 1}, Whole: true},
	}
	_, err := o.receiveBatch(2, pb.Append(nil, &pb.Batch{To: 1, Messages: []*pb.PartitionMessage{transfer}}))
	if got := o.table.Status(0).Role; err != nil || got != partition.Owner {
		t.Fatalf("after a transfer, the role is %v, and the error %v; want owner and no error", got, err)
	}
	return o
}

// inAllRoles returns a replica that owns partition 0, has charges for partition 1, sends
// partition 2 to another replica, and claims partition 3.
func inAllRoles(t *testing.T) *Ownership {
	o := newFuzzed()
	setView := func(members []replica.Incarnation, first ...replica.Incarnation) {
		assigned := make([]replica.Incarnation, ring.Partitions)
		copy(assigned, first)
		o.table.SetView(replica.View{Members: members, Assigned: assigned, Standby: func(int) replica.Incarnation { return 0 }}, 1)
		o.table.Due(1)
	}
	setView([]replica.Incarnation{1}, 1, 0, 1, 0)
	setView([]replica.Incarnation{1, 2}, 1, 0, 2, 1)
	o.RecordCharge(requestIn(1), transport.ID{Requester: 1, First: 2, Counter: 1}, 1, fuzzTime)
	o.appendDue(nil, 2, 2)
	for i, want := range []partition.Role{partition.Owner, partition.Holding, partition.Sending, partition.Claiming} {
		if got := o.table.Status(i).Role; got != want {
			t.Fatalf("partition %d has the role %v, want %v", i, got, want)
		}
	}
	return o
}

// requestIn returns a request for a key in the partition.
func requestIn(partition uint64) *store.Request {
	return &store.Request{Rule: tenPerDay["two limits"], Digest: store.Digest{Hi: partition << 54, Lo: 1}, Tokens: 1}
}

// After any message from another replica or a snapshot, the answers are well-formed, and the next
// decisions are possible.
func FuzzOwnershipMessages(f *testing.F) {
	for i := range uint32(4) {
		r := requestIn(uint64(i))
		other := store.New(store.Config{})
		other.DecideFromCopy(&store.Request{Rule: r.Rule, Digest: r.Digest, Tokens: 3}, 1, new(store.Verdict))
		position, buckets := &pb.Position{Version: &pb.Version{Counter: 9, Incarnation: 2}, Seq: 1}, other.AppendCopy(nil, int(i), 1)
		entry := &reports.Entry{Rule: r.Rule, Digest: r.Digest, Tokens: 2, Deltas: make([]limit.State, len(r.Rule.Parts)), Charges: []reports.RequestCharge{{ID: transport.ID{Requester: 2, First: 1, Counter: 1}, Tokens: 2}}}
		entry.Refused = []reports.Refund{{RequestCharge: reports.RequestCharge{ID: transport.ID{Requester: 2, First: 3, Counter: 1}, Tokens: 1}}}
		full := &pb.PartitionMessage{
			Partition: i, Owner: 2, Version: position.Version,
			Copy:     &pb.Copy{Position: position, Whole: true, LastReports: map[uint64]uint64{1: 1}, Buckets: buckets},
			Reports:  []*pb.Report{reports.Report{Number: 1, Entries: []*reports.Entry{entry}}.Encode(1)},
			Siblings: []*pb.Sibling{{Copy: &pb.Copy{Position: position, Past: []*pb.Position{position}, Buckets: buckets}}},
		}
		f.Add(pb.Append(nil, &pb.SavedPartitions{Partitions: []*pb.SavedPartition{{Partition: i, Copy: full.Copy}}}))
		for kind := range pb.PartitionMessage_Kind_name {
			full.Kind = pb.PartitionMessage_Kind(kind)
			f.Add(pb.Append(nil, &pb.Batch{To: 1, Messages: []*pb.PartitionMessage{full}}))
		}
	}
	f.Fuzz(func(t *testing.T, batch []byte) {
		checkAfter(t, inAllRoles(t), batch)
		checkAfter(t, beforeFirstView(t), batch)
	})
}

// checkAfter gives a replica some bytes as a snapshot and as messages, and then lets it decide.
func checkAfter(t *testing.T, o *Ownership, batch []byte) {
	_ = o.Restore("snapshot", batch, nil, 1)
	_ = o.Restore("snapshot", batch, batch, 1)
	answers, _ := o.receiveBatch(2, batch)
	if _, err := partition.DecodeBatch(answers, 1, 2, fuzzTime); err != nil && len(answers) > 0 {
		t.Errorf("DecodeBatch(answers %x) = %v, want no error", answers, err)
	}
	for i := range uint64(4) {
		var v store.Verdict
		r := requestIn(i)
		if !o.Store.Decide(r, fuzzTime, &v) {
			o.Store.DecideFromCopy(r, fuzzTime, &v)
		}
		if v.Remaining < 0 || v.Remaining > 100 || v.Allowed != (v.RetryAfter == 0) {
			t.Errorf("Decide(partition %d) = %+v, want 0 to 100 remaining, and RetryAfter exactly if denied", i, v)
		}
	}
}
