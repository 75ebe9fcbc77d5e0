package transport

import (
	"slices"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/store"
)

func id(counter int) ID { return ID{Requester: 1, First: 2, Counter: uint64(counter)} }

// remember keeps n answers. Request i costs i tokens and belongs to partition i%2.
func remember(a *AnswerCache, from, n int, now clock.Instant) {
	for i := from; i < from+n; i++ {
		a.Remember(id(i), i%2, int64(i), &store.Verdict{Allowed: true}, now)
	}
}

func TestLastAnswersAreKnown(t *testing.T) {
	var a AnswerCache
	const first, n = 1_000_000, 3 * answersPerPair
	remember(&a, first, n, 0)
	for i := first - 1; i <= first+n; i++ {
		tokens, known := a.Find(id(i))
		isLast := i >= first+n-answersPerPair && i < first+n
		if known != isLast || known && tokens != int64(i) {
			t.Fatalf("Find(request %d) = %d, %t; want known %t, with %d tokens if so", i, tokens, known, isLast, i)
		}
	}
	for _, other := range []ID{{}, {Requester: 2, First: 1, Counter: first + n - 1}, {Requester: 1, First: 3, Counter: first + n - 1}} {
		if _, known := a.Find(other); known {
			t.Errorf("Find(%+v) found an answer, want none", other)
		}
	}
}

func TestFirstAnswerStays(t *testing.T) {
	var a AnswerCache
	remember(&a, answersPerPair+5, 1, 0)
	for _, tt := range []struct {
		name    string
		counter int
	}{{"the same request", answersPerPair + 5}, {"an earlier request", 5}} {
		a.Remember(id(tt.counter), 0, 99, &store.Verdict{}, 0)
		if tokens, known := a.Find(id(answersPerPair + 5)); !known || tokens != answersPerPair+5 {
			t.Errorf("after %s: Find() = %d, %t; want %d, true", tt.name, tokens, known, answersPerPair+5)
		}
	}
}

// The next owner of a partition learns the answers that can still matter, and when they end.
func TestAnswersMoveWithThePartition(t *testing.T) {
	var owner, next, third AnswerCache
	const merged = clock.Instant(100 * time.Second)
	remember(&owner, 1, 10, 0)
	remember(&owner, 11, 10, clock.Instant(2*MaxReportDelay))
	b := owner.Append([]byte("kept")[:0], 1, clock.Instant(2*MaxReportDelay))
	if err := next.Merge(1, b, merged); err != nil {
		t.Fatal(err)
	}
	for i := 1; i <= 20; i++ {
		tokens, known := next.Find(id(i))
		if want := i > 10 && i%2 == 1; known != want || known && tokens != int64(i) {
			t.Errorf("Find(request %d) = %d, %t; want known %t, with %d tokens if so", i, tokens, known, want, i)
		}
	}
	var repeated store.Verdict
	if !next.Once(id(19), &store.Request{Rule: testRule(t, 1)}, merged, &repeated, func() bool { return false }) || !repeated.Allowed {
		t.Errorf("Once(request 19) = %+v, want the former owner's answer", repeated)
	}
	if err := third.Merge(1, next.Append(nil, 1, merged.Add(MaxReportDelay)), 0); err != nil {
		t.Fatal(err)
	}
	if _, known := third.Find(id(19)); !known {
		t.Error("an answer was dropped too early")
	}
	if b := next.Append(nil, 1, merged.Add(MaxReportDelay+1)); len(b) > 0 {
		t.Errorf("Append() after MaxReportDelay = %d bytes, want 0", len(b))
	}
	if err := next.Merge(1, b[:len(b)-1], 0); err == nil {
		t.Error("no error for a part of an answer")
	}
}

func TestTransferOfAnswersIsBounded(t *testing.T) {
	var a AnswerCache
	for requester := range uint64(10) {
		for i := range uint64(answersPerPair) {
			a.Remember(ID{requester, 2, i + 1}, 7, 1, &store.Verdict{}, 0)
		}
	}
	prefix := []byte("prefix")
	if b := a.Append(prefix, 7, 0); len(b) > len(prefix)+1<<20 || len(b) < 60*maxTransferredAnswers {
		t.Errorf("Append() = %d bytes, want %d to %d", len(b), 60*maxTransferredAnswers, len(prefix)+1<<20)
	}
}

func TestUnusedPairsAreDropped(t *testing.T) {
	var a AnswerCache
	ask := func(requester int, now clock.Instant) {
		a.Remember(ID{uint64(requester), 2, 1}, 0, 1, &store.Verdict{}, now)
	}
	known := func(requester int) bool {
		_, known := a.Find(ID{uint64(requester), 2, 1})
		return known
	}
	ask(1, 0)
	ask(2, clock.Instant(MaxReportDelay-evictionInterval))
	ask(3, clock.Instant(MaxReportDelay+1))
	if known(1) || !known(2) || !known(3) {
		t.Errorf("requesters 1, 2, 3 known = %v, %v, %v; want false, true, true", known(1), known(2), known(3))
	}
	for i := range 2 * maxPairs {
		ask(10+i, clock.Instant(MaxReportDelay).Add(time.Duration(2+i)))
	}
	if n := len(a.pairs); n > maxPairs || known(2) || known(9+maxPairs) || !known(10+maxPairs*17/16) {
		t.Errorf("the cache holds %d pairs, want at most %d, the most recently used", n, maxPairs)
	}
}

// A thousand busy requesters keep all their answers, and more of them take no more memory.
func TestAnswersOfManyBusyRequestersAreBounded(t *testing.T) {
	var a AnswerCache
	for requester := range uint64(1500) {
		for counter := uint64(1); counter < answersPerPair; counter += pageSize {
			a.Remember(ID{requester, 2, counter}, 0, 1, &store.Verdict{}, clock.Instant(requester))
		}
	}
	pages := 0
	for _, pa := range a.pairs {
		pages += len(slices.DeleteFunc(slices.Clone(pa.pages), func(page *[pageSize]cachedAnswer) bool { return page == nil }))
	}
	if _, known := a.Find(ID{500, 2, 1}); !known || pages > maxPages+1 {
		t.Errorf("the cache has %d pages, and knows the 1000th latest requester: %t; want at most %d, true", pages, known, maxPages+1)
	}
}

// However often a partition moves, the answers to a departed requester end a minute after its last
// request.
func TestTransfersDontKeepPairsAlive(t *testing.T) {
	var owner, next AnswerCache
	remember(&owner, 1, 1, 0)
	moved := clock.Instant(MaxReportDelay - time.Second)
	if err := next.Merge(1, owner.Append(nil, 1, moved), moved); err != nil {
		t.Fatal(err)
	}
	next.Remember(ID{Requester: 7, First: 2, Counter: 1}, 0, 1, &store.Verdict{}, moved.Add(2*time.Second))
	if _, known := next.Find(id(1)); known {
		t.Error("the answer is still kept")
	}
}

// The store dates a decision later than its request if another operation has overtaken it. If the
// caller then gives up, the refund must have that date, or it misses the window that the charge has
// opened.
func TestCancelDatesTheChargeLikeTheStore(t *testing.T) {
	const late = 5 * ms
	overtaken := store.Verdict{Allowed: true, Remaining: 1, Charged: 1, Late: late}
	check := func(t *testing.T, a *AnswerCache, id ID, asked clock.Instant) {
		if charge, _ := a.Cancel(id, 0, 1, 0, asked.Add(time.Second)); charge.Age != time.Second-late {
			t.Errorf("Cancel() = %+v, want the age %v", charge, time.Second-late)
		}
	}
	t.Run("decided by the requester", func(t *testing.T) {
		var a AnswerCache
		v := overtaken
		a.Once(id(1), &store.Request{}, 0, &v, func() bool { return true })
		check(t, &a, id(1), 0)
	})
	t.Run("decided by a peer", func(t *testing.T) {
		simulate(t, func(s *simulation) {
			owner := &echo{s: s}
			var asked clock.Instant
			owner.decide = func(ex *Exchange) *Peer {
				ex.Verdict, asked = overtaken, owner.Now()
				return nil
			}
			server, ex := s.serve(2, owner), s.calls.Get()
			ex.Request = s.request(1)
			s.askCall(s.dial(1, 2), ex, time.Second)
			check(s.T, server.answers, ex.ID, asked)
		})
	})
}
