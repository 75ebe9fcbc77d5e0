package store_test

import (
	"errors"
	"strconv"
	"testing"

	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/internal/testutil/size"
)

// slidingLog returns the Spec of a sliding log.
func slidingLog(count, per int64) limit.Spec {
	return limit.Spec{Kind: limit.SlidingLog, Count: count, Per: per, Burst: count}
}

var longLog = slidingLog(1000, hour)

// takeFromEach takes tokens from the keys 0 to keys-1 at the time 0.
func takeFromEach(t *testing.T, s *store.Store, rule *limit.Rule, keys int, tokens int64) {
	for i := range keys {
		take(t, s, rule, strconv.Itoa(i), tokens, 0)
	}
}

// fillWithLogs lets logs grow until a store of 1 MiB has no room for another token. The keys come
// first, so that none of them shares a bucket.
func fillWithLogs(t *testing.T, s *store.Store) {
	rule := newRule(t, 0, longLog)
	for _, tokens := range []int64{16, 500, 20, 1} {
		takeFromEach(t, s, rule, 1000, tokens)
	}
	if stats := s.Stats(); stats.Overflow == 0 || stats.Shared > 0 {
		t.Fatalf("Stats() = %+v, want logs without room, and no shared buckets", stats)
	}
}

// used returns the usage of a key under rule.Parts[part] at the time 0.
func used(t *testing.T, s *store.Store, rule *limit.Rule, key string, part int) int64 {
	v := ask(t, s, store.InspectRequest(rule, digest(key), part), 0)
	return v.Usage().Used
}

// However logs are made to grow, they stay within the memory, and leave room for others.
func TestFloodsOfLongLogs(t *testing.T) {
	size.Long(t)
	const maxBytes, keys = 4 << 20, 1500
	long, short := newRule(t, 0, longLog), newRule(t, 0, slidingLog(10, minute))
	penalized := newRule(t, 1, tokenBucket(1, day), longLog)
	for name, grow := range map[string]struct {
		rule    *limit.Rule
		request func(s *store.Store, key string)
	}{
		"requests": {long, func(s *store.Store, key string) { take(t, s, long, key, 431, 0) }}, // the allocator wastes most on 433 tokens
		"settlements": {long, func(s *store.Store, key string) {
			ask(t, s, store.Request{Rule: long, Digest: digest(key), Op: store.Settle, Tokens: 900}, 0)
		}},
		"late charges": {long, func(s *store.Store, key string) {
			c := lateCharge(long, 900)
			c.Digest = digest(key)
			s.ChargeLate(c, 0)
		}},
		"penalties": {penalized, func(s *store.Store, key string) {
			for range 400 {
				take(t, s, penalized, key, 1, 0)
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			before := heap()
			s := newStore(maxBytes)
			take(t, s, short, "alice", 1, 0)
			for range 2 { // the second request starts a penalty
				takeFromEach(t, s, grow.rule, keys, 1)
			}
			for i := range keys {
				grow.request(s, strconv.Itoa(i))
			}
			grown, stats := heap()-before, s.Stats()
			if grown > maxBytes || stats.Bytes > maxBytes || stats.Overflow == 0 {
				t.Errorf("the heap grows by %d bytes, stats %+v; want a full memory of at most %d", grown, stats, maxBytes)
			}
			t.Logf("the heap grows by %d %% of MaxBytes", 100*grown/maxBytes)

			for i := range 9 {
				if v := take(t, s, short, "alice", 1, 0); !v.Allowed {
					t.Fatalf("request %d of a known key with a short log: %+v", i, v)
				}
			}
			sender := newStore(0)
			take(t, sender, long, "bob", 900, 0)
			transfer(t, sender, s, "bob", 0) // fails without room for the copy
			wantRoomForAnotherRule(t, s)
		})
	}
}

// Invented keys also fill the shared logs. Those take up to 9 MB whatever the memory, so this test
// has the memory of a default node.
func TestInventedKeysWithLongLogs(t *testing.T) {
	size.Nightly(t)
	const maxBytes = 112 << 20
	for name, tt := range map[string]struct {
		keys   int
		tokens int64
	}{
		"one token each": {500_000, 1},
		"many tokens":    {100_000, 433},
	} {
		before := heap()
		s, logins := newStore(maxBytes), newRule(t, 0, slidingLog(10, minute))
		take(t, s, logins, "alice", 1, 0)
		for range 3 {
			takeFromEach(t, s, newRule(t, 0, longLog), tt.keys, tt.tokens)
		}
		grown, stats := heap()-before, s.Stats()
		t.Logf("%s: the heap grows by %d MiB", name, grown>>20)
		if grown > maxBytes || stats.Shared == 0 {
			t.Errorf("%s: stats %+v; want shared buckets, and a heap of at most %d MiB", name, stats, maxBytes>>20)
		}
		if v := take(t, s, logins, "alice", 9, 0); !v.Allowed {
			t.Errorf("%s: a known key with a short log: %+v", name, v)
		}
		wantRoomForAnotherRule(t, s)
	}
}

// wantRoomForAnotherRule checks that the new keys of another rule get long logs of their own.
func wantRoomForAnotherRule(t *testing.T, s *store.Store) {
	t.Helper()
	rule, before := newRule(t, 0, longLog), s.Stats().Overflow
	for i := range 200 {
		ask(t, s, store.Request{Rule: rule, Digest: otherRule(1, strconv.Itoa(i)), Tokens: 100}, 0)
	}
	if n := s.Stats().Overflow - before; n > 0 {
		t.Errorf("%d keys of another rule found no room", n)
	}
}

// A flood of new keys leaves room for the logs of known keys to grow.
func TestKnownLogsGrowInAFlood(t *testing.T) {
	for _, spec := range []limit.Spec{slidingLog(10, minute), longLog} {
		s, rule := newStore(1<<20), newRule(t, 0, spec)
		take(t, s, rule, "alice", 1, 0)
		flood(t, s, rule, 0, second/100)
		if s.Stats().Shared == 0 {
			t.Fatal("all keys have found room")
		}
		for i := range spec.Count - 1 {
			if v := take(t, s, rule, "alice", 1, second); !v.Allowed {
				t.Fatalf("request %d under a log of %d: %+v", i, spec.Count, v)
			}
		}
	}
}

// A request whose log can't grow is denied, and charges none of its limits.
func TestLogWithoutRoomDenies(t *testing.T) {
	s, rule := newStore(1<<20), newRule(t, 1, tokenBucket(1000, day), longLog, tokenBucket(5, day))
	take(t, s, rule, "alice", 1, 0)
	fillWithLogs(t, s)
	if v := take(t, s, rule, "alice", 15, 0); !v.Allowed {
		t.Errorf("take(the reserved tokens) = %+v, want allowed", v)
	}
	for _, op := range []store.Op{store.Peek, store.Take} {
		before := s.Stats().Overflow
		v := ask(t, s, store.Request{Rule: rule, Digest: digest("alice"), Op: op, Tokens: 1}, 0)
		if v.Allowed || v.Reason != store.BySharedBucket || v.Limit != 1 || v.RetryAfter <= 0 {
			t.Errorf("operation %d = %+v, want denied by limit 1 for lack of memory", op, v)
		}
		if counted := s.Stats().Overflow - before; counted != 1 {
			t.Errorf("operation %d raises Overflow by %d, want 1", op, counted)
		}
	}
	for part, want := range []int64{16, 16, 0} {
		if got := used(t, s, rule, "alice", part); got != want {
			t.Errorf("part %d has %d used tokens, want %d", part, got, want)
		}
	}

	ask(t, s, store.Request{Rule: newRule(t, 0, longLog), Digest: digest("0"), Op: store.Reset}, 0)
	if v := take(t, s, rule, "alice", 1, 0); !v.Allowed {
		t.Errorf("take() after another log was reset = %+v, want allowed", v)
	}
}

// A new token can take the place of an expired one, even if the memory is full.
func TestLogWithoutRoomKeepsItsLength(t *testing.T) {
	s, rule := newStore(1<<20), newRule(t, 0, slidingLog(1000, minute))
	take(t, s, rule, "alice", 50, 0)
	take(t, s, rule, "alice", 50, minute/2)
	fillWithLogs(t, s)
	if v := take(t, s, rule, "alice", 50, minute); !v.Allowed {
		t.Errorf("take(50) after 50 tokens expired = %+v, want allowed", v)
	}
	if v := take(t, s, rule, "alice", 1, minute); v.Allowed {
		t.Errorf("take(one more) = %+v, want denied", v)
	}
}

// A charge that can't be denied is forgotten and counted. The key keeps its usage, and its other
// limits are charged.
func TestLogWithoutRoomForgets(t *testing.T) {
	s := newStore(1 << 20)
	two, penalized := newRule(t, 0, longLog, tokenBucket(1000, day)), newRule(t, 1, tokenBucket(1, day), longLog)
	take(t, s, two, "alice", 20, 0)
	for range 1 + 20 {
		take(t, s, penalized, "bob", 1, 0)
	}
	fillWithLogs(t, s)
	before := s.Stats().Overflow

	if v := ask(t, s, store.Request{Rule: two, Digest: digest("alice"), Op: store.Settle, Tokens: 5}, 0); !v.Allowed {
		t.Errorf("Settle = %+v, want allowed", v)
	}
	s.ChargeLate(lateCharge(two, 7), 0)
	if v := take(t, s, penalized, "bob", 1, 0); v.Reason != store.ByLimit {
		t.Errorf("take(used-up key) = %+v, want ByLimit", v)
	}

	got := [...]int64{used(t, s, two, "alice", 0), used(t, s, two, "alice", 1), used(t, s, penalized, "bob", 1)}
	if want := [...]int64{20, 32, 20}; got != want {
		t.Errorf("the usage of log, token bucket and penalty is %v, want %v", got, want)
	}
	if stats := s.Stats(); stats.Overflow-before != 3 || stats.Forgiven != 7 {
		t.Errorf("Overflow rose by %d, and Forgiven is %d; want 3 and 7", stats.Overflow-before, stats.Forgiven)
	}
}

// A standby with the owner's memory has room for all its logs. One with less memory says so, and
// keeps the shorter logs that it has.
func TestCopiesOfGrownLogs(t *testing.T) {
	const smallBytes = 1 << 19
	owner, standby, small, rule := newStore(1<<20), newStore(1<<20), newStore(smallBytes), newRule(t, 0, longLog)
	sendAll := func(to *store.Store) (err error) {
		for partition := range partitions {
			err = errors.Join(err, to.Replace(partition, owner.AppendCopy(nil, partition, 0), false, 0))
		}
		return err
	}
	takeFromEach(t, owner, rule, 1000, 1)
	if err := errors.Join(sendAll(standby), sendAll(small)); err != nil {
		t.Fatal(err)
	}
	fillWithLogs(t, owner)
	if err := sendAll(standby); err != nil {
		t.Errorf("Replace() with the same memory = %v, want nil", err)
	}
	err := sendAll(small)
	if stats := small.Stats(); !errors.Is(err, store.ErrNoRoom) || stats.Bytes > smallBytes || stats.Buckets != 1000 {
		t.Errorf("Replace() with half the memory: stats %+v; want ErrNoRoom, and 1000 buckets within MaxBytes", stats)
	}
}

// A charge counts once in Overflow, even if one limit uses a shared bucket and another one's log
// can't grow.
func TestSharedBucketAndLogWithoutRoomCountOnce(t *testing.T) {
	s, rule := newStore(1<<20), newRule(t, 0, longLog, tokenBucket(1000, day))
	take(t, s, newRule(t, 0, longLog), "alice", 20, 0)
	for name, charge := range map[string]func(){
		"Settle":     func() { ask(t, s, store.Request{Rule: rule, Digest: digest("alice"), Op: store.Settle, Tokens: 5}, 0) },
		"ChargeLate": func() { s.ChargeLate(lateCharge(rule, 5), 0) },
	} {
		before := s.Stats().Overflow
		s.WithoutAnyRoom(charge)
		if stats := s.Stats(); stats.Overflow-before != 1 || stats.Shared == 0 {
			t.Errorf("%s raises Overflow by %d, with %d shared buckets; want 1, and some", name, stats.Overflow-before, stats.Shared)
		}
	}
	if got := used(t, s, rule, "alice", 0); got != 20 {
		t.Errorf("the log has %d used tokens, want 20", got)
	}
}
