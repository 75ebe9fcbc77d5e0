package hosts

import (
	"path/filepath"
	"reflect"
	"testing"
)

// The file has each record at once, without a flush.
func TestJournalKeepsCalls(t *testing.T) {
	name := filepath.Join(t.TempDir(), "journal")
	j, err := openJournal(name)
	if err != nil {
		t.Fatal(err)
	}
	before := clock()
	j.begin(3).end(allowed, false)
	j.begin(4).end(denied, true)
	j.begin(5)
	j.begin(6).end(standstill, false)
	j.stall(before)
	j.count.Add(1) // killed at once
	after := clock()

	h, err := readJournal(name, after+1)
	if err != nil {
		t.Fatal(err)
	}
	for i, c := range h.requests {
		if c.at < before || c.end < c.at || c.end > after+1 {
			t.Errorf("request %d was from %d to %d, the test from %d to %d", i, c.at, c.end, before, after)
		}
		h.requests[i].at, h.requests[i].end = 0, 0
	}
	want := []request{{key: 3, outcome: allowed}, {key: 4, outcome: denied, degraded: true}, {key: 5, outcome: open}}
	if !reflect.DeepEqual(h.requests, want) {
		t.Errorf("requests are %+v, want %+v", h.requests, want)
	}
	if len(h.stalls) != 1 || h.stalls[0].from != before || h.stalls[0].to < before {
		t.Errorf("stalls are %v, want one from %d", h.stalls, before)
	}
	if _, err := openJournal(name); err == nil {
		t.Error("a second process may write into the journal of the first")
	}
}
