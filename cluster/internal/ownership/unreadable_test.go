package ownership

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	_ "time/tzdata"

	"google.golang.org/protobuf/proto"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/cluster/internal/slots"
	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/pb"
	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/internal/testutil/size"
	"github.com/shoal-dev/shoal/transport"
)

var (
	// Only the victim has victimRule. All other keys have bystanderRule.
	victimRule    = ruleOf(limit.Spec{Kind: limit.FixedWindow, Count: 10, Per: int64(24 * time.Hour), Burst: 10, Calendar: true, Zone: "Europe/Berlin"})
	bystanderRule = ruleOf(limit.Spec{Kind: limit.TokenBucket, Count: 10, Per: int64(24 * time.Hour), Burst: 10})
	// brokenField is a field of protobuf that never ends.
	brokenField = []byte{0xff}
)

// way is a way on which the charges of replica a's keys travel.
type way struct {
	kind       pb.PartitionMessage_Kind // of the messages that are damaged; 0 for a snapshot
	hasReports bool
	hasAnswers bool
	hasSlots   bool
	travel     func(*trial)
}

var ways = map[string]way{
	"changes": {kind: pb.PartitionMessage_COPY_BUCKETS, travel: func(x *trial) {
		x.takeAll()
		x.crash(x.a)
	}},
	"whole copy": {kind: pb.PartitionMessage_COPY_BUCKETS, travel: func(x *trial) {
		x.leave(x.b)
		x.takeAll()
		x.start("b")
		x.spread()
		time.Sleep(5 * time.Second)
		x.crash(x.a)
	}},
	"transfer": {kind: pb.PartitionMessage_TRANSFER, hasAnswers: true, hasSlots: true, travel: func(x *trial) {
		x.takeAll()
		x.leave(x.a)
	}},
	"consent": {kind: pb.PartitionMessage_CONSENT, hasSlots: true, travel: func(x *trial) {
		x.takeAll()
		x.crash(x.a)
		x.start("a")
	}},
	"report": {kind: pb.PartitionMessage_SEND_REPORTS, hasReports: true, travel: (*trial).recordAll},
	"report in a consent": {kind: pb.PartitionMessage_CONSENT, hasReports: true, travel: func(x *trial) {
		x.crash(x.a)
		x.recordAll()
		x.start("a")
	}},
	"sibling":                  {kind: pb.PartitionMessage_SEND_REPORTS, travel: func(x *trial) { x.restoreAll(x.b, 0) }},
	"snapshot":                 {travel: func(x *trial) { x.restoreAll(x.a, 0) }},
	"snapshot from the future": {travel: func(x *trial) { x.restoreAll(x.a, -time.Second) }},
}

// damage makes an item unreadable in the messages about the victim's partition.
type damage struct {
	apply          func(*pb.PartitionMessage)
	cause          string // a part of the warning
	costsPartition bool   // the item is all that the message has about the partition
	isOnce         bool   // the sender repeats the message, and then it is readable
	inReports      bool
	inAnswers      bool
	inSlots        bool
}

var damages = map[string]damage{
	"an unknown time zone": {cause: "Europe/Nobody", apply: changeLimit(func(b []byte) { copy(b[len(b)-6:], "Nobody") })},
	"a later algorithm":    {cause: "Kind:99", apply: changeLimit(func(b []byte) { b[0] = 99 })},
	"impossible numbers":   {cause: "Count:0", apply: changeLimit(func(b []byte) { b[2] = 0 })},
	"an impossible charge": {cause: "-3 tokens", inReports: true, apply: func(m *pb.PartitionMessage) {
		for _, r := range m.Reports {
			for _, e := range r.Entries {
				if string(e.Rule) == victimRule.Encoded {
					e.Tokens = -3
				}
			}
		}
	}},
	"a later version": {cause: "version 99", costsPartition: true, apply: func(m *pb.PartitionMessage) {
		eachPacked(m, func(b []byte) { b[0] = 99 })
	}},
	"an unknown partition": {cause: "partition 5000", costsPartition: true, isOnce: true, apply: func(m *pb.PartitionMessage) { m.Partition = 5000 }},
	"a broken message": {cause: "invalid wire-format", costsPartition: true, isOnce: true, apply: func(m *pb.PartitionMessage) {
		m.ProtoReflect().SetUnknown(brokenField)
	}},
	"a later answer":  {cause: "version 99", inAnswers: true, apply: addAnswers(func(a *pb.CachedAnswer) { a.FrameVersion = 99 })},
	"a broken answer": {cause: "invalid wire-format", inAnswers: true, apply: addAnswers(func(a *pb.CachedAnswer) { a.ProtoReflect().SetUnknown(brokenField) })},
	"a broken usage":  {cause: "invalid wire-format", inSlots: true, apply: addUsages},
}

// eachPacked calls f for the packed buckets and rules of a message.
func eachPacked(m *pb.PartitionMessage, f func([]byte)) {
	packed := [][]byte{m.Copy.GetBuckets()}
	for _, s := range m.Siblings {
		packed = append(packed, s.Copy.GetBuckets())
	}
	for _, r := range m.Reports {
		for _, e := range r.Entries {
			packed = append(packed, e.Rule)
		}
	}
	for _, b := range packed {
		if len(b) > 0 {
			f(b)
		}
	}
}

// changeLimit changes the victim's limit. change gets its bytes from the algorithm on.
func changeLimit(change func([]byte)) func(*pb.PartitionMessage) {
	encoded := []byte(victimRule.Encoded[9:]) // after the version and the ID
	return func(m *pb.PartitionMessage) {
		eachPacked(m, func(b []byte) {
			if i := bytes.Index(b, encoded); i >= 0 {
				change(b[i : i+len(encoded)])
			}
		})
	}
}

// stranger is the replica of the added answers and usages.
const stranger = 77

// addAnswers adds the answers to the requests 1 to 3, and damages the second.
func addAnswers(change func(*pb.CachedAnswer)) func(*pb.PartitionMessage) {
	return func(m *pb.PartitionMessage) {
		var list pb.CachedAnswers
		for i := range uint64(3) {
			list.Answers = append(list.Answers, &pb.CachedAnswer{Id: &pb.RequestID{Asker: stranger, Counter: i + 1}, Tokens: 1, FrameVersion: transport.Oldest})
		}
		change(list.Answers[1])
		m.Answers = pb.Append(nil, &list)
	}
}

// addUsages adds the usages of three keys, and damages the second.
func addUsages(m *pb.PartitionMessage) {
	var list pb.SlotUsages
	for i := range uint64(3) {
		digest := &pb.Digest{Hi: uint64(m.Partition) << 54, Lo: i}
		list.Usages = append(list.Usages, &pb.SlotUsage{Digest: digest, Replica: stranger, Number: 1, Limit: 1, Running: 1, Expire: int64(time.Hour)})
	}
	list.Usages[1].ProtoReflect().SetUnknown(brokenField)
	m.Slots = pb.Append(nil, &list)
}

// trial is a group of two replicas in which one damage happens on one way.
type trial struct {
	*group
	way
	damage
	a, b *member
	// The first keys are in the victim's partition, and the others in later partitions. Replica a
	// owns all.
	keys      []string
	partition int // of the victim

	mu       sync.Mutex
	damaged  int      // messages
	warnings []string // about unreadable items
}

const victim, keysInPartition = 1, 3 // in trial.keys

func newTrial(t *testing.T, w way, d damage) *trial {
	x := &trial{group: newGroup(t, 0), way: w, damage: d}
	x.a, x.b = x.start("a"), x.start("b")
	assigned := viewOf(x.a, x.b).Assigned
	x.partition = slices.Index(assigned, x.a.Self)
	for i := 0; len(x.keys) < keysInPartition+10; i++ {
		key := fmt.Sprint(i)
		p := digestOf(key).Partition()
		wantsNeighbour := len(x.keys) < keysInPartition
		if assigned[p] == x.a.Self && (p == x.partition) == wantsNeighbour {
			x.keys = append(x.keys, key)
		}
	}
	x.spread()
	time.Sleep(2 * time.Second)
	return x
}

// start starts a replica whose calls are damaged, in both directions.
func (x *trial) start(name string) *member {
	m := x.group.start(name)
	call := m.Call
	m.Call = func(ctx context.Context, to replica.Incarnation, kind uint8, batch []byte, timeout time.Duration) ([]byte, error) {
		answers, err := call(ctx, to, kind, x.damageBatch(batch), timeout)
		return x.damageBatch(answers), err
	}
	m.Slots = slots.New(slots.Config{Self: m.Self, Now: m.Now})
	m.Log = slog.New(slog.NewTextHandler(warningsOf{x, m}, &slog.HandlerOptions{Level: slog.LevelWarn}))
	return m
}

// warningsOf receives the log of a replica.
type warningsOf struct {
	x *trial
	m *member
}

func (w warningsOf) Write(line []byte) (int, error) {
	w.m.Metrics() // never returns if the lock is held
	w.x.mu.Lock()
	defer w.x.mu.Unlock()
	if bytes.Contains(line, []byte("can't be read")) {
		w.x.warnings = append(w.x.warnings, string(line))
	}
	return len(line), nil
}

func (x *trial) damageBatch(b []byte) []byte {
	var batch pb.Batch
	if err := proto.Unmarshal(b, &batch); err != nil {
		x.t.Error(err)
	}
	for _, m := range batch.Messages {
		hidesTransfer := x.kind == pb.PartitionMessage_TRANSFER && m.Kind == pb.PartitionMessage_COPY_BUCKETS
		if hidesTransfer {
			m.Copy.Buckets = nil
		}
		if m.Kind == x.kind {
			x.damageMessage(m)
		}
	}
	return pb.Append(nil, &batch)
}

func (x *trial) damageMessage(m *pb.PartitionMessage) {
	x.mu.Lock()
	defer x.mu.Unlock()
	hasCharges := false
	eachPacked(m, func([]byte) { hasCharges = true })
	isOver := x.isOnce && x.damaged > 0
	if int(m.Partition) == x.partition && hasCharges && !isOver {
		x.apply(m)
		x.damaged++
	}
}

func (x *trial) ruleOfKey(i int) *limit.Rule {
	if i == victim {
		return victimRule
	}
	return bystanderRule
}

// takeAll has the owner charge 3 tokens to each key, and waits for the copies.
func (x *trial) takeAll() {
	for i, key := range x.keys {
		x.take(x.a, x.ruleOfKey(i), key, 3)
	}
	time.Sleep(time.Second)
}

// recordAll has replica b charge 3 tokens to each key without the owner.
func (x *trial) recordAll() {
	for i, key := range x.keys {
		x.b.RecordCharge(&store.Request{Rule: x.ruleOfKey(i), Digest: digestOf(key), Tokens: 3}, transport.ID{}, 3, x.now())
	}
}

// restoreAll gives m a snapshot in which each key has used 3 tokens.
func (x *trial) restoreAll(m *member, age time.Duration) {
	s := store.New(store.Config{})
	var partitions []int
	for i, key := range x.keys {
		s.DecideFromCopy(&store.Request{Rule: x.ruleOfKey(i), Digest: digestOf(key), Tokens: 3}, x.now(), new(store.Verdict))
		partitions = append(partitions, digestOf(key).Partition())
	}
	slices.Sort(partitions)
	var snapshot pb.SavedPartitions
	for _, p := range slices.Compact(partitions) {
		version := &pb.Version{Counter: 1, Incarnation: stranger}
		part := &pb.PartitionMessage{Partition: uint32(p), Copy: &pb.Copy{
			Position: &pb.Position{Version: version, Seq: 1, Term: version}, Buckets: s.AppendCopy(nil, p, x.now()),
		}}
		if x.kind == 0 {
			x.damageMessage(part)
		}
		saved := &pb.SavedPartition{Partition: part.Partition, Copy: part.Copy}
		saved.ProtoReflect().SetUnknown(part.ProtoReflect().GetUnknown())
		snapshot.Partitions = append(snapshot.Partitions, saved)
	}
	if err := m.Restore("snapshot", pb.Append(nil, &snapshot), nil, age); err != nil {
		x.t.Error(err)
	}
}

func TestUnreadableItemCostsOnlyItself(t *testing.T) {
	size.Long(t)
	for wayName, w := range ways {
		for damageName, d := range damages {
			lacksItem := d.inReports && !w.hasReports || d.inAnswers && !w.hasAnswers || d.inSlots && !w.hasSlots
			if lacksItem {
				continue
			}
			t.Run(wayName+"/"+damageName, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					x := newTrial(t, w, d)
					w.travel(x)
					x.spread()
					time.Sleep(10 * time.Second)
					x.checkRest()
					x.checkBuckets()
					x.checkRequests()
					x.checkCountAndLog()
				})
			})
		}
	}
}

// checkRest checks that nothing is repeated for ever.
func (x *trial) checkRest() {
	before := x.calls.Load()
	time.Sleep(5 * time.Second)
	if calls := x.calls.Load() - before; calls > 0 {
		x.t.Errorf("%d calls at rest, want 0", calls)
	}
}

func (x *trial) checkBuckets() {
	costsVictim := !x.inAnswers && !x.inSlots
	for i, key := range x.keys {
		mayBeLost := i == victim && costsVictim || i < keysInPartition && x.costsPartition
		left := x.left(x.ruleOfKey(i), key)
		if isLost := left == 10; left != 7 && !(isLost && mayBeLost) {
			x.t.Errorf("key %d has %d tokens left, want 7", i, left)
		}
	}
}

// checkRequests looks for the readable ones of the added answers and usages.
func (x *trial) checkRequests() {
	owner := x.owner(x.keys[victim])
	if x.inAnswers {
		for counter, want := range map[uint64]bool{1: true, 2: false, 3: true} {
			if _, known := owner.Answers.Find(transport.ID{Requester: stranger, Counter: counter}); known != want {
				x.t.Errorf("Find(answer %d) = %t, want %t", counter, known, want)
			}
		}
	}
	if x.inSlots {
		var list pb.SlotUsages
		err := proto.Unmarshal(owner.Slots.Append(nil, x.partition), &list)
		usages := slices.DeleteFunc(list.Usages, func(u *pb.SlotUsage) bool { return u.Replica != stranger })
		if err != nil || len(usages) != 2 {
			x.t.Errorf("usages %v, %v; want two", usages, err)
		}
	}
}

func (x *trial) checkCountAndLog() {
	var counted, lost int64
	for _, m := range x.all {
		counted += m.Metrics().Unreadable
		lost += m.Metrics().Lost
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	const mostInMessage = 1 + keysInPartition // a copy and the report entries
	if counted < 1 || counted > int64(x.damaged*mostInMessage) {
		x.t.Errorf("%d unreadable items in %d damaged messages, want 1 to %d", counted, x.damaged, x.damaged*mostInMessage)
	}
	if lost > 0 && !x.costsPartition {
		x.t.Errorf("%d partitions are lost", lost)
	}
	if len(x.warnings) != 1 || !strings.Contains(x.warnings[0], x.cause) {
		x.t.Errorf("warnings %q, want one with %q", x.warnings, x.cause)
	}
}

func TestUnreadableItemsAreLoggedOnceAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newTrial(t, ways["changes"], damages["an unknown time zone"])
		const copies = 10
		for range copies {
			x.take(x.a, victimRule, x.keys[victim], 1)
			time.Sleep(11 * time.Second)
		}
		counted := x.b.Metrics().Unreadable
		x.mu.Lock()
		defer x.mu.Unlock()
		if counted != copies || len(x.warnings) != 2 {
			t.Errorf("%d items are counted, with the warnings %q; want %d items and two warnings", counted, x.warnings, copies)
		}
	})
}
