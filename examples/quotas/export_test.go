package main

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"
)

func (s *testService) mustExport() {
	s.t.Helper()
	if err := s.exportAll(s.t.Context()); err != nil {
		s.t.Fatal(err)
	}
}

func (s *testService) wantExported(id string, end time.Time, want int64) {
	s.t.Helper()
	if got := s.db.usage[period{id, end}]; got != want {
		s.t.Errorf("the export of %s until %v = %d, want %d", id, end, got, want)
	}
}

func TestExportReadsEveryPage(t *testing.T) {
	simulate(t, func(s *testService) {
		const customers = 2*pageSize + 1
		for i := range int64(customers) {
			s.db.put(customer{fmt.Sprint(i), "gold"})
			s.setUsed(fmt.Sprint(i), i+1)
		}
		s.mustExport()
		for i := range int64(customers) {
			s.wantExported(fmt.Sprint(i), firstOf(time.February), i+1)
		}
	})
}

func TestNoticeAt80Percent(t *testing.T) {
	simulate(t, func(s *testService) {
		for _, step := range []struct {
			plan    string
			used    int64
			notices int
		}{
			{"free", 799, 0},
			{"free", 800, 1},
			{"free", 1000, 1},
			{"gold", 79_999, 1},
			{"gold", 80_000, 2},
		} {
			s.db.put(customer{"acme", step.plan})
			s.setUsed("acme", step.used)
			s.mustExport()
			if len(s.db.notices) != step.notices {
				s.t.Errorf("at %d under %s, the notices are %v, want %d", step.used, step.plan, s.db.notices, step.notices)
			}
		}
	})
}

// Three replicas together run one round a minute, and the last one goes on when the others have stopped.
func TestReplicasTakeTurnsToExport(t *testing.T) {
	simulate(t, func(s *testService) {
		var replicas sync.WaitGroup
		for _, lifetime := range []time.Duration{3 * time.Minute, 3 * time.Minute, 10 * time.Minute} {
			ctx, cancel := context.WithTimeout(s.t.Context(), lifetime-time.Second)
			defer cancel()
			replicas.Go(func() { s.exportUntilDone(ctx, time.Minute) })
		}
		replicas.Wait()
		// The replica that stops during its turn hands the turn over early.
		if rounds := s.db.saves.Load(); rounds < 10 || rounds > 11 {
			s.t.Errorf("the export ran %d times in 10 minutes, want 10 or 11", rounds)
		}
	})
}
