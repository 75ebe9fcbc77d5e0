package hosts

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/shoal-dev/shoal/test/processes/judge"
)

// Another reader sees all records, also that of a request without an answer.
func TestJournal(t *testing.T) {
	name := filepath.Join(t.TempDir(), "journal")
	j, err := openJournal(name)
	if err != nil {
		t.Fatal(err)
	}
	began := clock()
	first, second, third := j.begin(1), j.begin(2), j.begin(3)
	first.end(judge.Allowed, true)
	third.end(judge.Denied, false)
	j.stall(began)
	end := clock()

	requests, stalls, err := readJournal(name, end)
	want := []judge.Request{
		{Span: judge.Span{From: first.from, To: first.to}, Key: 1, Outcome: judge.Allowed, Degraded: true},
		{Span: judge.Span{From: second.from, To: end}, Key: 2, Outcome: judge.Unknown},
		{Span: judge.Span{From: third.from, To: third.to}, Key: 3, Outcome: judge.Denied},
	}
	if err != nil || !slices.Equal(requests, want) {
		t.Errorf("requests %+v, %v; want %+v", requests, err, want)
	}
	if len(stalls) != 1 || stalls[0].From != began || stalls[0].To < third.to || stalls[0].To > end {
		t.Errorf("stalls %v, want one from %v", stalls, began)
	}
}
