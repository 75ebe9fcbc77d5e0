package idle

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestRepeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		work, began := NewSignal(), time.Now()
		work.Send()
		work.Send()
		time.AfterFunc(time.Minute, work.Send)
		pauses := []time.Duration{time.Second, 0, 2 * time.Hour}
		var calls []time.Duration
		Repeat(ctx, work, func() time.Duration {
			calls = append(calls, time.Since(began))
			return pauses[len(calls)-1]
		})
		if want := []time.Duration{0, time.Second, time.Minute}; !slices.Equal(calls, want) || time.Since(began) != time.Hour {
			t.Errorf("calls after %v, want %v; the end after %v", calls, want, time.Since(began))
		}
	})
}
