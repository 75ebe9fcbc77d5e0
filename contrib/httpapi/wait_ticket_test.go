package httpapi_test

import (
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"
)

// book returns a body that books a turn under the rule pace, or claims one with a ticket.
func book(ticket string) string {
	if ticket == "" {
		return pace(`"book_within": 600`)
	}
	return pace(fmt.Sprintf(`"book_within": 600, "receipt": %q`, ticket))
}

// bookBehind books a turn that is the given number of seconds away, and returns its ticket.
func (s *server) bookBehind(seconds int) string {
	s.Helper()
	s.post("/adjust", pace(fmt.Sprint(`"cost": `, seconds)))
	w := s.post("/wait", book(""))
	var answer struct{ Receipt string }
	if err := json.Unmarshal(w.Body.Bytes(), &answer); err != nil || w.Code != 202 {
		s.Fatalf("got %d %s, want 202", w.Code, w.Body)
	}
	return answer.Receipt
}

func (s *server) expectUsed(tokens int) {
	s.Helper()
	s.expect(s.post("/usage", `{"rule": "pace", "key": "a"}`), 200, fmt.Sprintf(`"used":%d,`, tokens))
}

func (s *server) expectRetryAtOnce(w *httptest.ResponseRecorder) {
	s.Helper()
	s.expect(w, 429, `"retry_after":0,`)
	if got := w.Header().Get("Retry-After"); got != "1" {
		s.Errorf("Retry-After = %q, want 1", got)
	}
}

func TestTicket(t *testing.T) {
	simulate(t, func(s *server) {
		ticket := s.bookBehind(32)
		s.change(nil, "mode off") // the kill switch spares waiters; this takes 2 s
		s.expectAfter(0, "/wait", book(ticket), 202, `"retry_after":10,"delay":30,`)
		time.Sleep(20 * time.Second)
		s.expectAfter(0, "/wait", book(ticket), 202, `"retry_after":7.5,"delay":10,`)
		time.Sleep(7500 * time.Millisecond)
		s.expectAfter(2500*time.Millisecond, "/wait", book(ticket), 200, `"allowed":true`)
		receipt := s.receiptOf(s.post("/wait", book(ticket))) // as after a lost answer
		s.expect(s.post("/settle", pace(fmt.Sprintf(`"receipt": %q, "cost": 3`, receipt))), 200, `"charged":3`)
	})
}

func TestBookingWithoutATicket(t *testing.T) {
	simulate(t, func(s *server) {
		s.expectAfter(0, "/wait", book(""), 200, `"remaining":0`)
		s.post("/adjust", pace(`"cost": 2`))
		s.expectAfter(3*time.Second, "/wait", book(""), 200, `"delay":0,`)
		s.post("/adjust", pace(`"cost": 99`))
		s.expectAfter(0, "/wait", pace(`"book_within": 60`), 429, `"retry_after":100,`)
		s.expectAfter(0, "/wait", pace(`"book_within": 600, "cost": 2`), 429, `"retry_after":null`)
		s.expectUsed(100)
	})
}

// Under a log no turn can be booked, and the call must not stay silent until a proxy ends it.
func TestBookingLeavesTheLine(t *testing.T) {
	simulate(t, func(s *server) {
		const body = `{"rule": "log", "key": "a", "cost": 5, "book_within": 600}`
		s.expectAfter(0, "/wait", body, 200, "")
		began := time.Now()
		s.expect(s.post("/wait", body), 429, `"retry_after":39,`)
		if took := time.Since(began); took < 20*time.Second || took > 22*time.Second {
			t.Errorf("the call took %v, want about 20s", took)
		}
	})
}

func TestLateTicket(t *testing.T) {
	simulate(t, func(s *server) {
		ticket := s.bookBehind(10)
		time.Sleep(69 * time.Second)
		s.expect(s.post("/wait", book(ticket)), 200, "")
		time.Sleep(2 * time.Second)
		s.expectRetryAtOnce(s.post("/wait", book(ticket)))
	})
}

// The turn may have been used through another sidecar.
func TestLateClaimRefundsNothing(t *testing.T) {
	simulate(t, func(s *server) {
		ticket := s.bookBehind(10)
		time.Sleep(10100 * time.Millisecond)
		s.post("/block", pace(`"seconds": 60`))
		s.expectRetryAtOnce(s.post("/wait", book(ticket)))
		s.expectUsed(1)
	})
}

func TestLostTurn(t *testing.T) {
	for name, lose := range map[string]func(s *server, ticket string){
		"block": func(s *server, _ string) { s.post("/block", pace(`"seconds": 60`)) },
		"given up": func(s *server, ticket string) {
			s.expect(s.post("/settle", pace(fmt.Sprintf(`"receipt": %q, "cost": 0`, ticket))), 200, "")
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(s *server) {
				ticket := s.bookBehind(10)
				time.Sleep(8 * time.Second)
				lose(s, ticket)
				s.expectRetryAtOnce(s.post("/wait", book(ticket)))
				time.Sleep(2100 * time.Millisecond)
				s.expectUsed(0)
			})
		})
	}
	simulate(t, func(s *server) {
		ticket := s.bookBehind(100)
		rule, _ := s.rule("pace")
		s.change(rule, "5/second")
		s.expectRetryAtOnce(s.post("/wait", book(ticket)))
	})
}

func TestBadTicketChangesNothing(t *testing.T) {
	simulate(t, func(s *server) {
		ofTake := s.receiptOf(s.post("/take", pace(`"cost": 1`)))
		ticket, foreign := s.bookBehind(9), newServer(s.T).bookBehind(10)
		for _, tt := range []struct{ body, field string }{
			{book(ticket[:len(ticket)-1]), "receipt"},
			{book("?"), "receipt"},
			{book(ofTake), "receipt"},
			{book(foreign), "receipt"},
			{strings.Replace(book(ticket), `"a"`, `"b"`, 1), "receipt"},
			{strings.Replace(book(ticket), `"pace"`, `"queue"`, 1), "receipt"},
			{pace(`"book_within": 600, "receipt": ""`), "receipt"},
			{pace(`"book_within": 600, "receipt": 7`), "receipt"},
			{pace(fmt.Sprintf(`"wait": 20, "receipt": %q`, ticket)), "receipt"},
			{pace(`"book_within": 600, "wait": 20`), "wait"},
			{pace(`"book_within": 3601`), "book_within"},
		} {
			s.expect(s.post("/wait", tt.body), 400, fmt.Sprintf(`"field":%q`, tt.field))
		}
		s.expectUsed(11)
	})
}

func TestRepeatedAcquireKeepsItsPlace(t *testing.T) {
	simulate(t, func(s *server) {
		s.post("/acquire", exports(`"ttl": 25`))
		var newcomer sync.WaitGroup
		defer newcomer.Wait()
		newcomer.Go(func() {
			time.Sleep(10 * time.Second)
			s.expect(s.post("/acquire", exports(`"ttl": 60, "wait": 20`)), 429, "")
		})
		s.expectRetryAtOnce(s.post("/acquire", exports(`"ttl": 60, "wait": 20`)))
		s.expect(s.post("/acquire", exports(`"ttl": 60, "wait": 20, "waited": 20`)), 200, `"slot"`)
		s.expect(s.post("/acquire", exports(`"ttl": 60, "wait": 20, "waited": -1`)), 400, `"field":"waited"`)
	})
}
