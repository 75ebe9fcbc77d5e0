package httpapi_test

import (
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// Simulated time begins on 1 January 2000.
func TestQuota(t *testing.T) {
	const acme = `{"rule": "monthly", "key": "acme"`
	simulate(t, func(s *server) {
		for range 2 {
			s.expect(s.post("/import-quota", acme+`, "used": 700, "as_of": "2000-01-01T01:00:00.000+01:00"}`), 200, "{}")
		}
		s.expect(s.post("/take", acme+"}"), 200, `"remaining":9`)
		s.expect(s.post("/quota", acme+"}"), 200, `{"limit":"quota","capacity":1000,"used":701,"end":"2000-02-01T00:00:00Z"}`)
		s.expect(s.post("/quota", acme+`, "limit": "5000/month calendar"}`), 200, `"capacity":5000,"used":701`)

		time.Sleep(31 * bucket.Day)
		s.expect(s.post("/import-quota", acme+`, "used": 700, "as_of": "2000-01-01T00:00:00Z"}`), 409, `"field":"as_of"`)
		for _, asOf := range []string{`null`, `949363200`, `"2000-02-01"`, `"2000-02-01T00:00:00"`} {
			s.expect(s.post("/import-quota", acme+`, "used": 700, "as_of": `+asOf+"}"), 400, "as_of: expected a date with a time and a zone")
		}
		s.expect(s.post("/import-quota", acme+`, "as_of": "2000-02-01T00:00:00Z"}`), 400, `"field":"used"`)
		s.expect(s.post("/quota", acme+"}"), 200, `"used":0,"end":"2000-03-01T00:00:00Z"`)

		s.expect(s.post("/quota", `{"rule": "api", "key": "acme"}`), 422, "no quota")
		s.expect(s.post("/quota", `{"rule": "exports", "key": "acme"}`), 422, "no quota")
		_ = s.node.Close()
		s.expect(s.post("/quota", acme+"}"), 503, "closed")
	})
}
