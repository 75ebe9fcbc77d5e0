package stress_test

import (
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// The bounds are tight: the judge accepts the most tokens that Shoal may admit, and not one more.
func TestJudgeFindsAnExcess(t *testing.T) {
	// A window of 20 ms begins at 0.
	at := func(ms time.Duration) time.Time { return time.Unix(1000, 0).Add(ms * time.Millisecond) }
	during := func(from, to time.Duration) interval { return interval{at(from), at(to)} }
	// refunded is a charge of 2 tokens that are refunded between the two admissions below.
	refunded := func(from, to time.Duration) admission {
		return admission{interval: during(from, to), refund: refund{during(3, 4), 2}}
	}
	for _, tt := range []struct {
		limit   string
		earlier admission
		most    int64
	}{
		{"4/20ms", admission{}, 5},
		{"4/20ms fixed", admission{}, 8},
		{"4/20ms fixed aligned", admission{}, 4},
		{"4/20ms sliding", admission{}, 6},
		{"4/20ms log", admission{}, 4},

		{"4/20ms", refunded(-8, -7), 6},
		{"4/20ms", refunded(-20, -19), 5},
		{"4/20ms fixed aligned", refunded(-2, -1), 4},
		{"4/20ms fixed aligned", refunded(-9, -1), 6},
		{"4/20ms fixed aligned", refunded(-29, -21), 4},
		{"4/20ms sliding", refunded(-29, -21), 8},
		{"4/20ms sliding", refunded(-49, -41), 6},
		{"4/20ms log", refunded(-15, -14), 6},
		{"4/20ms log", refunded(-20, -19), 4},
	} {
		for _, tokens := range []int64{tt.most, tt.most + 1} {
			k := &key{limit: bucket.MustRule("rule", tt.limit).Limits()[0]}
			k.record(tt.earlier)
			k.record(admission{interval: during(1, 2), kept: 4})
			k.record(admission{interval: during(7, 8), kept: tokens - 4})
			if err := k.judge(at(1000)); (err != nil) != (tokens > tt.most) {
				t.Errorf("%s, after a charge at %v: judging %d tokens in 7 ms = %v, want an error only above %d",
					tt.limit, tt.earlier.began.Sub(at(0)), tokens, err, tt.most)
			}
		}
	}
}
