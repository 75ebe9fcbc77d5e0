// These tests read golden files of rules, digests, packed buckets and snapshots. The packages
// internal/pb, transport, ring, membership and port have the golden files of their own formats.
package formats_test

import (
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/opaque"
	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/internal/testutil/golden"
)

// samples have a rule for each algorithm. A key takes 4 tokens at midnight, and 3
// tokens 70 minutes later. The other fields are its state after 80 minutes.
var samples = []struct {
	name, text string
	remaining  int64
	reset      string
}{
	{"token-bucket", "10/day burst 12", 5, "15h28m0s"},
	{"leaky-bucket", "10/day leaky burst 10", 3, "15h28m0s"},
	{"fixed", "10/hour fixed", 7, "50m0s"},
	{"fixed-aligned", "10/hour fixed aligned", 7, "40m0s"},
	{"calendar", "10/day calendar in Europe/Berlin", 3, "21h40m0s"},
	{"billing-period", "10/month calendar from 17", 3, "358h40m0s"},
	{"sliding", "10/hour sliding", 5, "1h20m0s"},
	{"sliding-aligned", "10/hour sliding aligned", 5, "1h20m0s"},
	{"log", "10/day log", 3, "23h50m0s"},
	{"several", "100/hour; quota = 8/day fixed; penalty 5/hour", 1, "22h40m0s"},
}

// midnight is a day after the beginning of simulated time, so a node can be ready by then.
var midnight = time.Date(2000, 1, 2, 0, 0, 0, 0, time.UTC)

const (
	secondCharge = 70 * time.Minute
	sampleTime   = 80 * time.Minute
)

func digestOf(rule *bucket.Rule, key string) store.Digest {
	secret := store.Key([]byte("sixteen bytes..."))
	return secret.Digest(&opaque.Rule(rule).NameHash, key)
}

// A key with another digest, or a limit with another id, would get a new bucket in a new release.
func TestGoldenDigests(t *testing.T) {
	text := fmt.Appendf(nil, "fingerprint %016x\n", new(store.Key).Fingerprint())
	for _, name := range []string{"api", "login"} {
		for _, key := range []string{"", "alice", "203.0.113.7", "a key with more than sixteen bytes: \xff"} {
			d := digestOf(bucket.MustRule(name, "1/second"), key)
			text = fmt.Appendf(text, "%s %q: %016x%016x\n", name, key, d.Hi, d.Lo)
		}
	}
	golden.Same(t, "digests.txt", text)
}

func TestGoldenRules(t *testing.T) {
	for _, sample := range samples {
		rule := opaque.Rule(bucket.MustRule(sample.name, sample.text)).Compiled
		var ids []byte
		for _, part := range rule.Parts {
			ids = fmt.Appendf(ids, "%016x\n", part.ID)
		}
		golden.Same(t, sample.name+".ids.txt", ids)
		decoded, err := limit.DecodeRule(golden.Same(t, sample.name+".rule.v1.bin", []byte(rule.Encoded)))
		if err != nil {
			t.Fatalf("DecodeRule(%s): %v", sample.name, err)
		}
		isSame := func(a, b limit.Part) bool { return a.ID == b.ID && a.Spec == b.Spec && a.Reserved == b.Reserved }
		if !slices.EqualFunc(decoded.Parts, rule.Parts, isSame) || decoded.Penalties != rule.Penalties {
			t.Errorf("%s is %+v, want %+v", sample.name, decoded, rule)
		}
	}
}

// The buckets of a copy mean the same in a process that has started at another time.
func TestGoldenBuckets(t *testing.T) {
	for _, sample := range samples {
		rule := bucket.MustRule(sample.name, sample.text)
		digest := digestOf(rule, "alice")
		partition := digest.Partition()
		decide := func(s *store.Store, op store.Op, tokens int64, now time.Duration) (v store.Verdict) {
			s.DecideFromCopy(&store.Request{Rule: opaque.Rule(rule).Compiled, Digest: digest, Op: op, Tokens: tokens}, clock.Instant(now), &v)
			return v
		}
		writer := store.New(store.Config{Epoch: midnight.UnixNano()})
		decide(writer, store.Take, 4, 0)
		decide(writer, store.Take, 3, secondCharge)
		packed := golden.Read(t, sample.name+".buckets.v1.bin", writer.AppendCopy(nil, partition, clock.Instant(sampleTime)))

		const uptime = 1000 * time.Hour
		reader := store.New(store.Config{Epoch: midnight.Add(sampleTime - uptime).UnixNano()})
		if err := reader.Replace(partition, packed, true, clock.Instant(uptime)); err != nil {
			t.Fatalf("Replace(%s): %v", sample.name, err)
		}
		if v := decide(reader, store.Peek, 0, uptime); v.Remaining != sample.remaining || v.ResetAfter.Round(time.Second).String() != sample.reset {
			t.Errorf("%s: %d left and full after %v, want %d and %s", sample.name, v.Remaining, v.ResetAfter, sample.remaining, sample.reset)
		}
	}
}

// The changes for a standby name a bucket that is full again by its ID alone.
func TestGoldenReset(t *testing.T) {
	rule := bucket.MustRule("api", "10/day")
	r := store.Request{Rule: opaque.Rule(rule).Compiled, Digest: digestOf(rule, "alice"), Tokens: 4}
	owner := store.New(store.Config{Epoch: midnight.UnixNano(), TrackChanges: true})
	owner.Own(r.Digest.Partition())
	for _, r.Op = range []store.Op{store.Take, store.Reset} {
		owner.Decide(&r, 0, new(store.Verdict))
	}
	var changes []byte
	owner.Changes(0, func(int, bool) bool { return true }, func(_ int, b []byte) { changes = slices.Clone(b) })
	golden.Same(t, "reset.buckets.v1.bin", changes)
}

// A report has the states of its key's limits, without the rest of a copy.
func TestGoldenStates(t *testing.T) {
	const now = int64(time.Hour)
	rule := opaque.Rule(bucket.MustRule("states", "10/hour sliding; 10/minute log")).Compiled
	want := []limit.State{{FullAt: now + 1000, Detail: 2, Before: 3}, {FullAt: now - 4 + int64(time.Minute), Log: &limit.Log{now - 5, now - 4}}}
	got, err := rule.DecodeStates(golden.Same(t, "states.v1.bin", limit.EncodeStates(want, now)), now)
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v: %v", got, want, err)
	}
}
