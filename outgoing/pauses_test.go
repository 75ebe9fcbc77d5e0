package outgoing

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestPausesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pauses
		for i := range 2 * maxPauses {
			p.add(fmt.Sprint(i), time.Now().Add(time.Minute))
		}
		longer := time.Now().Add(time.Hour)
		if p.add("0", longer); len(p.ends) != maxPauses || !p.end("0").Equal(longer) {
			t.Errorf("%d pauses, and the first ends at %v", len(p.ends), p.end("0"))
		}
		time.Sleep(time.Minute)
		if p.add("new", longer); len(p.ends) != 2 {
			t.Errorf("%d pauses after most have ended", len(p.ends))
		}
	})
}
