package slack

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/opaque"
	"github.com/shoal-dev/shoal/internal/store"
)

func newTable(self replica.Incarnation, ids ...replica.Incarnation) *Table {
	t := New(Config{Self: self, Owner: func(int) replica.Incarnation { return 1 }, Now: func() clock.Instant { return 0 }, IsLeaving: func() bool { return false }})
	t.SetMembers(ids)
	return t
}

func take(rule *bucket.Rule, d store.Digest, tokens int64) *store.Request {
	return &store.Request{Rule: opaque.Rule(rule).Compiled, Digest: d, Op: store.Take, Tokens: tokens}
}

func allReports(t *Table) []*Report {
	due := batches{}
	t.collect(due, func(*Report) bool { return true })
	return due[1]
}

// Real tables and a real store exchange messages with random delays, in any order. The burst is
// 100, and one token returns each second.
func TestAKeyGetsAtMostTheSlackTooMany(t *testing.T) {
	const burst, second = 100, int64(time.Second)
	worst := 0.0
	for seed := range uint64(400) {
		random := rand.New(rand.NewPCG(seed, 0))
		slack := 1 + random.Int64N(burst/2)
		rule := bucket.MustRule("api", "1/second burst 100", bucket.WithSlack(slack))
		d := store.Digest{Hi: random.Uint64()}
		owner := store.New(store.Config{})
		ids := make([]replica.Incarnation, 1+random.IntN(12))
		for i := range ids {
			ids[i] = replica.Incarnation(random.Uint64())
		}
		var tables []*Table
		for _, id := range ids {
			tables = append(tables, newTable(id, ids...))
		}

		now := int64(1)
		var exact int64 // when the bucket of a single replica with the same admissions is full
		var admitted, charged int64
		admit := func(tokens int64) {
			admitted += tokens
			exact = max(exact, now) + tokens*second
			over := float64(exact-now)/float64(second) - burst
			if over > float64(slack) {
				t.Fatalf("seed %d: %.1f tokens over, with a slack of %d", seed, over, slack)
			}
			worst = max(worst, over/float64(slack))
		}
		var messages []func()
		send := func(r store.Request, answer func(store.Verdict)) {
			messages = append(messages, func() {
				var v store.Verdict
				owner.DecideFromCopy(&r, clock.Instant(now), &v)
				charged += v.Charged
				if r.Op == store.Take {
					admit(v.Charged)
				}
				messages = append(messages, func() { answer(v) })
			})
		}
		report := func(table *Table) {
			asked := now
			for _, r := range allReports(table) {
				send(r.Request(), func(v store.Verdict) { table.Confirm(r, v, clock.Instant(asked), clock.Instant(now)) })
			}
		}
		deliver := func() {
			i := random.IntN(len(messages))
			message := messages[i]
			messages = slices.Delete(messages, i, i+1)
			message()
		}

		pace, haste := []int64{1e3, 1e7, 3e8}[seed%3], 2+random.IntN(8)
		for range 2000 {
			now += 1 + random.Int64N(pace)
			table, asked := tables[random.IntN(len(tables))], now
			switch event := random.IntN(4 + haste); {
			case event < 3:
				r := take(rule, d, 1+random.Int64N(int64(1+seed%4)))
				if table.Admit(r, clock.Instant(now)) != nil {
					admit(r.Tokens)
				} else if seed%5 > 0 { // otherwise the caller has given up
					send(*r, func(v store.Verdict) { table.Observe(r, v, clock.Instant(asked), clock.Instant(now)) })
				}
			case event == 3:
				report(table)
			case len(messages) > 0:
				deliver()
			}
		}
		for range 2 {
			for len(messages) > 0 {
				deliver()
			}
			for _, table := range tables {
				report(table)
			}
		}
		for len(messages) > 0 {
			deliver()
		}
		if admitted != charged {
			t.Fatalf("seed %d: %d tokens are admitted, and %d charged", seed, admitted, charged)
		}
	}
	if worst < 0.9 {
		t.Errorf("the worst world reached only %.2f of the slack, so the bound wasn't tested", worst)
	}
}

func TestAllowancesAddUpAndNoneGrowsWithAJoin(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for range 200 {
		slack, d := 1+random.Int64N(40), store.Digest{Hi: random.Uint64()}
		var ids []replica.Incarnation
		before := map[replica.Incarnation]int64{}
		for range 20 {
			ids = append(ids, replica.Incarnation(random.Uint64()))
			slices.Sort(ids)
			sum := int64(0)
			for i, id := range ids {
				allowance := (&members{ids, i}).allowance(slack, d)
				if last, ok := before[id]; ok && allowance > last {
					t.Fatalf("slack %d, %d members: an allowance grew from %d to %d", slack, len(ids), last, allowance)
				}
				before[id], sum = allowance, sum+allowance
			}
			if sum != slack {
				t.Fatalf("the allowances of %d members add up to %d, not %d", len(ids), sum, slack)
			}
		}
	}
}

var api = bucket.MustRule("api", "1000/minute; slack 100")

func TestAnUnansweredReportEndsTheAllowanceUntilTheOwnerAnswers(t *testing.T) {
	table, r := newTable(2, 1, 2), take(api, store.Digest{}, 1)
	plenty := store.Verdict{Allowed: true, Remaining: 900}
	table.Admit(r, 1)
	table.Confirm(allReports(table)[0], store.Verdict{Degraded: true}, 2, 10)
	table.Observe(r, plenty, 5, 11) // an old answer
	const later = clock.Instant(1000 * time.Hour)
	if table.Admit(r, later) != nil {
		t.Fatal("admitted without an answer of the owner")
	}
	table.Confirm(allReports(table)[0], plenty, later, later+1)
	if m := table.Metrics(); m.Keys != 0 || table.Admit(r, later+2) == nil {
		t.Errorf("no allowance after the answer: %+v", m)
	}
}

func TestAFullTableForgetsNoKeyNearItsLimit(t *testing.T) {
	table := newTable(2, 1, 2)
	request := func(i uint64) *store.Request { return take(api, store.Digest{Hi: i, Lo: i}, 1) }
	for i := range uint64(2 * MaxKeys) {
		table.ObserveBlock(request(i).Digest, time.Hour, 1)
		if i == 10_000 && table.Admit(request(i+1), 2) == nil {
			t.Error("keys near their limits have taken the allowance of another key")
		}
	}
	for i := range uint64(2 * MaxKeys) {
		if i != 10_001 && table.Admit(request(i), 2) != nil {
			t.Fatalf("key %d is admitted", i)
		}
	}
	if keys := table.Metrics().Keys; keys != MaxKeys {
		t.Errorf("%d keys, want %d", keys, MaxKeys)
	}
	if table.Admit(request(3*MaxKeys), clock.Instant(2*time.Hour)) == nil {
		t.Error("no room after the blocks have ended")
	}
}

func TestPollsGrowOnlyWithTheirAnswers(t *testing.T) {
	table := newTable(2, 1, 2)
	silence, plenty := store.Verdict{Degraded: true}, store.Verdict{Allowed: true, Remaining: 900}
	request := func(i uint64) *store.Request { return take(api, store.Digest{Hi: i, Lo: i}, 1) }
	now := clock.Instant(1)
	// step plays a tick in which the owner gives each report the same answer.
	step := func(what string, v store.Verdict, want int) {
		t.Helper()
		due := batches{}
		table.collect(due, table.rationPolls(table.dueInTick(0)))
		now++
		for _, r := range due[1] {
			table.Confirm(r, v, now, now)
		}
		if len(due[1]) != want {
			t.Fatalf("%s: sent %d reports, want %d", what, len(due[1]), want)
		}
	}
	for i := range uint64(100) {
		table.Admit(request(i), now)
	}
	step("the charges", silence, 100)
	step("a silent owner", silence, 1)

	table.Observe(request(99), plenty, now+1, now+1)
	table.Admit(request(99), now+1)
	step("a poll that has got tokens", silence, 2)

	if table.rationPolls(func(*Report) bool { return false })(&Report{asksAgain: true}) {
		t.Error("a poll is sent before it is due")
	}
	table.Withdraw(table.Admit(request(100), now), 1)
	step("a report that a refund has emptied", plenty, 2)
	step("after one answered poll", silence, 9)
	step("silent again", plenty, 1)
	step("after one answered poll", plenty, 9)
	step("after nine", plenty, 73)
	step("the rest", plenty, 16)
	if m := table.Metrics(); m.Keys != 0 {
		t.Errorf("Metrics() = %+v, want no keys", m)
	}
}

// BenchmarkAdmit measures a decision by slack, for a key that is already tracked.
func BenchmarkAdmit(b *testing.B) {
	table, r := newTable(2, 1, 2, 3), take(api, store.Digest{}, 1)
	for b.Loop() {
		table.Withdraw(table.Admit(r, 1), 1)
	}
}
