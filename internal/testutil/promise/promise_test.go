package promise

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

func TestDocsHaveThePromises(t *testing.T) {
	page, err := os.ReadFile("../../../docs/internals/bounds.md")
	if err != nil {
		t.Fatal(err)
	}
	if want := Markdown(); !strings.Contains(string(page), want) {
		t.Errorf("docs/internals/bounds.md must have this table:\n\n%s", want)
	}
}

func TestTakeover(t *testing.T) {
	for _, c := range []struct {
		timeout        time.Duration
		survivors, all int
		want           time.Duration
		isPromised     bool
	}{
		{50 * time.Millisecond, 2, 3, 3 * time.Second, true},
		{250 * time.Millisecond, 1, 2, 3 * time.Second, false},
		{500 * time.Millisecond, 14, 20, 6 * time.Second, true},
		{500 * time.Millisecond, 13, 20, 6 * time.Second, false},
		{250 * time.Millisecond, 20, 30, 4 * time.Second, true},
	} {
		if got, isPromised := Takeover(c.timeout, c.survivors, c.all, 0); got != c.want || isPromised != c.isPromised {
			t.Errorf("Takeover(%+v) = %v, %t; want %v, %t", c, got, isPromised, c.want, c.isPromised)
		}
	}
}

func TestBounds(t *testing.T) {
	facts := Facts{
		Limit: bucket.Limit{Count: 10, Per: time.Second, Burst: 4}, Lasted: 1050 * time.Millisecond,
		Replicas: 5, Slack: 12, Starts: 2, Vanished: 1, Uncopied: 7, Snapshots: true, Unsaved: 8, Sides: 3, SmallerCount: 9,
	}
	for situation, want := range [len(table)][3]int64{
		Slack:       {12 + 2*3, 12, 3},
		SilentOwner: {5 + 11, Unbounded, 0},
		Crash:       {5 + 11, Unbounded, 7},
		CopiesLost:  {4, 0, 8},
		Split:       {2 * (4 + 11), 0, 9},
	} {
		s := Situation(situation)
		if got := [3]int64{s.Over(facts), s.Early(facts), s.Forgotten(facts)}; got != want {
			t.Errorf("%v: over, early and forgotten are %d, want %d", s, got, want)
		}
	}
}

func TestSum(t *testing.T) {
	if got := Sum(1, 2); got != 3 {
		t.Errorf("Sum(1, 2) = %d, want 3", got)
	}
	if got := Sum(1, Unbounded, Unbounded); got != Unbounded {
		t.Errorf("Sum(1, Unbounded, Unbounded) = %d, want Unbounded", got)
	}
}
