package reports

import (
	"slices"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/transport"
)

func TestChargedIDsAreBounded(t *testing.T) {
	for interval, want := range map[time.Duration]int{0: maxIDs, time.Second: 5, time.Hour: 1} {
		var r ChargedIDs
		var all []RequestCharge
		for i := range 3 * maxIDs {
			all = append(all, RequestCharge{transport.ID{Counter: uint64(i)}, 1})
			r.Add(clock.Instant(i)*clock.Instant(interval), all[i])
		}
		for _, got := range [][]RequestCharge{r.All(), r.TakeUncopied()} {
			if !slices.Equal(got, all[len(all)-want:]) {
				t.Errorf("one charge each %v leaves %d, want the last %d", interval, len(got), want)
			}
		}
		if again := r.TakeUncopied(); again != nil {
			t.Errorf("%d charges are copied again", len(again))
		}
	}
}
