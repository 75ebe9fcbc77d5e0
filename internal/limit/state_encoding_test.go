package limit

import (
	"math"
	"runtime"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/wire"
)

// A state that travels to a replica with another clock keeps its usage, and its debt.
func TestEncodedStates(t *testing.T) {
	const charged, sent, received = int64(time.Hour), int64(time.Hour + time.Second), int64(5 * time.Hour)
	for _, kind := range kinds {
		for _, tokens := range []int64{0, 4, 13} {
			rule, err := NewRule([]Part{{ID: 1, Spec: Spec{Kind: kind, Count: 10, Per: int64(time.Hour), Burst: 10}}}, 0)
			if err != nil {
				t.Fatal(err)
			}
			part := &rule.Parts[0]
			before := Bucket{Part: part, State: part.Charge(State{}, tokens, at(charged))}
			encoded := EncodeStates([]State{before.State}, sent)
			states, err := rule.DecodeStates(encoded, received)
			if err != nil {
				t.Fatalf("DecodeStates(kind %d, %d tokens) error = %v, want nil", kind, tokens, err)
			}
			after, wantDebt := Bucket{Part: part, State: states[0]}, max(0, tokens-10)
			if !part.CanOwe() {
				wantDebt = 0
			}
			if used, debt := after.Used(at(received)), after.Debt(at(received)); used != before.Used(at(sent)) || debt != wantDebt {
				t.Errorf("kind %d, %d tokens: %d are used, with a debt of %d", kind, tokens, used, debt)
			}
			for name, bad := range map[string][]byte{
				"cut":        encoded[:len(encoded)-1],
				"too many":   EncodeStates([]State{{}, {}}, sent),
				"impossible": EncodeStates([]State{{FullAt: 2 * sent, Log: &Log{2, 1}}}, sent),
			} {
				if _, err := rule.DecodeStates(bad, received); err == nil {
					t.Errorf("kind %d: states that are %s are accepted", kind, name)
				}
			}
		}
	}
}

func TestIsValidStateOfLog(t *testing.T) {
	const now = int64(24 * time.Hour)
	for period, maxAhead := range map[time.Duration]time.Duration{time.Millisecond: time.Minute, time.Second: time.Minute, time.Hour: time.Hour} {
		per, latest := int64(period), now+int64(maxAhead)
		part := newPart(t, Spec{Kind: SlidingLog, Count: 10, Per: per})
		logOf := func(times ...int64) State { return State{FullAt: times[len(times)-1] + per, Log: new(Log(times))} }
		for name, tt := range map[string]struct {
			state State
			want  bool
		}{
			"ahead":                     {logOf(latest), true},
			"ahead, with a late charge": {part.AddLate(logOf(latest), logOf(now-per+1), 1, at(now)), true},
			"too far ahead":             {logOf(latest + 1), false},
			"too long a span":           {logOf(now-per-1, latest), false},
			"overflowing":               {logOf(math.MaxInt64), false},
			"underflowing":              {logOf(math.MinInt64), false},
			"unsorted":                  {logOf(now, now-1), false},
			"empty":                     {State{FullAt: now + per, Log: &Log{}}, false},
			"missing":                   {State{FullAt: now + per}, false},
			"full at another time":      {State{FullAt: now + per + 1, Log: &Log{now}}, false},
		} {
			if got := part.IsValidState(tt.state, now); got != tt.want {
				t.Errorf("period %v: IsValidState(%s) = %t, want %t", period, name, got, tt.want)
			}
		}
	}
}

// ExtraBytes counts a log by its length, however the log was made.
func TestLogsHoldNoSpareMemory(t *testing.T) {
	const hour = int64(time.Hour)
	long, other := newPart(t, Spec{Kind: SlidingLog, Count: 1000, Per: hour}), newPart(t, Spec{Kind: SlidingLog, Count: 999, Per: hour})
	for name, newState := range map[string]func() State{
		"decoded": func() (s State) {
			c := wire.Codec{}
			new(long.Charge(State{}, 520, at(0))).EncodeOrDecode(&c)
			s.EncodeOrDecode(&wire.Codec{B: c.B, Reading: true})
			return s
		},
		"converted after most tokens expired": func() State {
			s := long.Charge(long.Charge(State{}, 900, at(0)), 20, at(hour/2))
			return other.Convert(s, long, at(hour))
		},
	} {
		states, before := make([]State, 200), liveHeap()
		for i := range states {
			states[i] = newState()
		}
		got, want := (liveHeap()-before)/len(states), long.ExtraBytes(states[0], 0)
		if got > want*9/8 {
			t.Errorf("%s: a log takes %d bytes, want about %d", name, got, want)
		}
	}
}

func liveHeap() int {
	runtime.GC()
	runtime.GC() // empties the pools
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}
