package outgoing

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestPausesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pauseTable
		for i := range 2 * maxPauses {
			p.add(fmt.Sprint(i), time.Now().Add(time.Minute))
		}
		longer := time.Now().Add(time.Hour)
		p.add("0", longer)
		if len(p.ends) != maxPauses || !p.end("0").Equal(longer) {
			t.Errorf("%d pauses, and the first ends at %v; want %d and %v", len(p.ends), p.end("0"), maxPauses, longer)
		}
		time.Sleep(time.Minute)
		p.add("new", longer)
		if len(p.ends) != 2 {
			t.Errorf("%d pauses after most have ended, want 2", len(p.ends))
		}
	})
}
