package sim

import (
	"go/parser"
	"go/token"
	"reflect"
	"slices"
	"testing"
	"time"
)

func TestSeedGivesOneSchedule(t *testing.T) {
	for seed := range uint64(100) {
		first := Draw(seed)
		for range 10 {
			if again := Draw(seed); !reflect.DeepEqual(first, again) {
				t.Fatalf("seed %d gave\n%v\nand\n%v", seed, first, again)
			}
		}
	}
}

func TestDrawUsesEveryKind(t *testing.T) {
	drawn := map[string]bool{}
	for seed := range uint64(500) {
		for _, burst := range Draw(seed).Bursts {
			if len(burst) < 1 || len(burst) > 6 {
				t.Errorf("seed %d: a burst of %d events", seed, len(burst))
			}
			for _, e := range burst {
				drawn[e.Kind] = true
			}
		}
	}
	for _, k := range kinds {
		if !drawn[k.name] {
			t.Errorf("no schedule has the event %q", k.name)
		}
	}
}

func TestScheduleAsTest(t *testing.T) {
	s := Schedule{Seed: 7, Setup: Setup{Replicas: 3, Disks: "own"}, Bursts: []Burst{{
		{Kind: "kill", Nodes: []int{2}},
		{At: 300 * time.Millisecond, Kind: "clock step", Nodes: []int{1, 3}, By: -2 * time.Second},
	}}}
	want := `func TestSchedule(t *testing.T) {
	sim.Check(t, sim.Schedule{Seed: 7, Setup: sim.Setup{Replicas: 3, Disks: "own"}, Bursts: []sim.Burst{{
		{Kind: "kill", Nodes: []int{2}},
		{At: 300 * time.Millisecond, Kind: "clock step", Nodes: []int{1, 3}, By: -2000 * time.Millisecond},
	}}})
}`
	if got := s.Test(); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	for seed := range uint64(100) {
		if _, err := parser.ParseFile(token.NewFileSet(), "", "package p\n"+Draw(seed).Test(), 0); err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
	}
}

func TestShrink(t *testing.T) {
	culprit := Event{At: time.Second, Kind: "kill", Nodes: []int{3}}
	s := Schedule{Setup: Setup{Replicas: 4, Disks: "own", Hurried: true}, Bursts: []Burst{
		{{Kind: "join", Nodes: []int{5}}},
		{{Kind: "pause", Nodes: []int{1}}, {At: time.Second, Kind: "kill", Nodes: []int{2, 3}}, {Kind: "leave", Nodes: []int{4}}},
	}}
	got := Shrink(s, func(s Schedule) bool {
		return s.Setup.Hurried && slices.ContainsFunc(slices.Concat(s.Bursts...), func(e Event) bool { return slices.Contains(e.Nodes, 3) })
	})
	if want := (Schedule{Setup: Setup{Replicas: 4, Hurried: true}, Bursts: []Burst{{culprit}}}); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
