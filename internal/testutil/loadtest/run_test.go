package loadtest

import (
	"context"
	"math"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestCallsBeginWhenTheyAreDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		var mu sync.Mutex
		var starts []time.Duration
		dropped := Run(t.Context(), Plan{Rate: 100, Keys: 1, Duration: 200 * time.Millisecond}, func(i int64, due time.Time) {
			mu.Lock()
			starts = append(starts, time.Since(began))
			mu.Unlock()
			if due.Sub(began) != time.Duration(i)*10*time.Millisecond || time.Now() != due {
				t.Errorf("call %d was due %v, began after %v", i, due.Sub(began), time.Since(began))
			}
			time.Sleep(time.Second) // the next call doesn't wait
		})
		if len(starts) != 20 || dropped != 0 || time.Since(began) != 1190*time.Millisecond {
			t.Errorf("Run() made %d calls and dropped %d in %v, want 20 and 0 in 1.19s", len(starts), dropped, time.Since(began))
		}
	})
}

func TestCallsAreDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := Plan{Rate: MaxRate, Keys: 1, Duration: time.Second}
		dropped := Run(t.Context(), p, func(int64, time.Time) { time.Sleep(time.Minute) })
		if dropped != p.Calls()-MaxCalls {
			t.Errorf("Run() dropped %d of %d calls, want %d", dropped, p.Calls(), p.Calls()-MaxCalls)
		}
	})
}

func TestRunEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 55*time.Millisecond)
		defer cancel()
		began, calls := time.Now(), 0
		Run(ctx, Plan{Rate: 100, Keys: 1, Duration: time.Minute}, func(int64, time.Time) { calls++ })
		if calls != 6 || time.Since(began) != 55*time.Millisecond {
			t.Errorf("Run() made %d calls in %v, want 6 in 55ms", calls, time.Since(began))
		}
	})
}

func TestPlansAreBounded(t *testing.T) {
	good := Plan{Rate: 1, Keys: 1, Duration: 1}
	name := func(s string) string { return "-" + s }
	if err := good.Check(name); err != nil {
		t.Error(err)
	}
	for want, change := range map[string]func(*Plan){
		"-rate 0 is not":         func(p *Plan) { p.Rate = 0 },
		"-rate 20001 is not":     func(p *Plan) { p.Rate = MaxRate + 1 },
		"-keys 0 is not":         func(p *Plan) { p.Keys = 0 },
		"-keys 100001 is not":    func(p *Plan) { p.Keys = MaxKeys + 1 },
		"-skew NaN is not":       func(p *Plan) { p.Skew = math.NaN() },
		"-skew -1 is not":        func(p *Plan) { p.Skew = -1 },
		"-skew 3.5 is not":       func(p *Plan) { p.Skew = 3.5 },
		"-duration 0s is not":    func(p *Plan) { p.Duration = 0 },
		"-duration 11m0s is not": func(p *Plan) { p.Duration = 11 * time.Minute },
	} {
		p := good
		change(&p)
		if err := p.Check(name); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v.Check() = %v, want an error containing %q", p, err, want)
		}
	}
}

func TestZipf(t *testing.T) {
	even := NewZipf(4, 0)
	for i, x := range []float64{0.1, 0.3, 0.6, 0.9} {
		if even.at(x) != i || even.Share(i) != 0.25 {
			t.Errorf("%v is key %d, with a share of %v", x, even.at(x), even.Share(i))
		}
	}
	if key := even.at(1); key != 3 {
		t.Errorf("at(1) = %d, want 3", key)
	}
	steep := NewZipf(3, 1) // 6/11, 3/11, 2/11
	if got := steep.Share(0) / steep.Share(2); math.Abs(got-3) > 1e-9 {
		t.Errorf("key 0 is drawn %v times as often as key 2", got)
	}
	for range 100 {
		if k := steep.Key(); k < 0 || k > 2 {
			t.Fatalf("Key() = %d, want 0 to 2", k)
		}
	}
}

func TestLatency(t *testing.T) {
	var l Latency
	if got := l.Quantile(500); got != 0 {
		t.Errorf("the median of no calls is %v", got)
	}
	for i := range 1000 {
		l.Add(time.Duration(i+1) * time.Millisecond)
	}
	for permille, want := range map[int64]time.Duration{1: time.Millisecond, 500: 500 * time.Millisecond, 990: 990 * time.Millisecond, 1000: time.Second} {
		if got := l.Quantile(permille); got < want || float64(got) > float64(want)*33/32 {
			t.Errorf("%d of 1000 calls took up to %v, want %v", permille, got, want)
		}
	}
	for _, ns := range []uint64{0, 1, 31, 32, 63, 64, 65, 1000, 1<<40 + 12345, math.MaxInt64} {
		if s := slotOf(ns); upperEnd(s) < ns || s > 0 && upperEnd(s-1) >= ns {
			t.Errorf("%d is in slot %d, up to %d", ns, s, upperEnd(s))
		}
	}
}

// A histogram arrives in another process, and is merged there.
func TestLatencyMerge(t *testing.T) {
	var short, long, received Latency
	short.Add(10)
	long.Add(20)
	long.Add(time.Hour)
	b, err := long.MarshalBinary()
	if err != nil {
		t.Fatal(err)
	}
	if received.UnmarshalBinary(b[:len(b)-1]) == nil {
		t.Error("a short encoding is no error")
	}
	if err := received.UnmarshalBinary(b); err != nil {
		t.Fatal(err)
	}
	short.Merge(&received)
	if short.Count() != 3 || short.Quantile(1) != 10 || short.Quantile(500) != 20 || short.Quantile(1000) != time.Hour {
		t.Errorf("after Merge: count %d, median %v, maximum %v, minimum %v; want 3, 20ns, 1h, 10ns", short.Count(), short.Quantile(500), short.Quantile(1000), short.Quantile(1))
	}
}
