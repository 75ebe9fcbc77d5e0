package httpapi_test

import (
	"testing"
	"time"
)

func TestSlotsAreShownAndReset(t *testing.T) {
	simulate(t, func(s *server) {
		const target = `{"rule": "exports", "key": "a"}`
		s.expect(s.post("/peek", target), 200, `"remaining":0,`)
		s.expect(s.post("/usage", target), 200, `"limit":"1 concurrent","capacity":1,"used":0,"remaining":1,"debt":0,"reset_after":0}`)

		held := exports(`"slot": %q`, s.slotOf(s.post("/acquire", exports(`"ttl": 3600`))))
		time.Sleep(time.Minute)
		s.expect(s.post("/usage", target), 200, `"used":1,"remaining":0,"debt":0,"reset_after":3540}`)
		s.expect(s.post("/peek", target), 429, s.post("/acquire", exports(`"ttl": 10`)).Body.String())
		s.expect(s.post("/peek", exports(`"cost": 2`)), 429, `"retry_after":null`)
		s.expect(s.post("/peek", exports(`"limit": "5 concurrent"`)), 200, `"remaining":3,`)

		s.expect(s.post("/reset", target), 200, "{}")
		s.expect(s.post("/usage", target), 200, `"used":0,`)
		s.expect(s.post("/renew", held), 200, "{}")
		s.expect(s.post("/usage", target), 200, `"used":1,`)
	})
}
