package ratelimitfields

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

func TestPushback(t *testing.T) {
	const s = time.Second
	synctest.Test(t, func(t *testing.T) {
		for _, x := range []struct {
			wait, timeout time.Duration // a timeout of 0 is none
			want          string        // empty for no pushback
		}{
			{0, 0, ""},
			{s - 1, 0, ""},
			{s - 1, s / 2, ""},
			{s, 0, "1000"},
			{s + 1, 0, "1001"},
			{12 * s, 12 * s, "12000"},
			{12 * s, 12*s - 1, "-1"},
			{time.Minute, 0, "60000"},
			{time.Minute + 1, 0, "-1"},
			{time.Minute + 1, time.Hour, "-1"},
			{bucket.Never, 0, "-1"},
		} {
			var deadline time.Time
			if x.timeout > 0 {
				deadline = time.Now().Add(x.timeout)
			}
			if got, ok := Pushback(&bucket.Decision{RetryAfter: x.wait}, deadline); got != x.want || ok != (x.want != "") {
				t.Errorf("Pushback(a wait of %v, a timeout of %v) = %q, %t, want %q", x.wait, x.timeout, got, ok, x.want)
			}
		}
	})
}
