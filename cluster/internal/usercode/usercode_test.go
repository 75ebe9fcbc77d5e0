package usercode

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestCallsThatWereGivenUpStillCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls, repaired := &Calls{Max: 3}, make(chan struct{})
		call := func(subject string) error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			return Call(ctx, calls, subject, func(context.Context) (int, error) { <-repaired; return 0, nil }).Err
		}
		late := context.DeadlineExceeded
		for i, want := range []error{late, late, ErrBusy, late, ErrBusy} {
			if err := call("aaabc"[i : i+1]); !errors.Is(err, want) {
				t.Errorf("call %d: %v, want %v", i+1, err, want)
			}
		}
		close(repaired)
		synctest.Wait()
		if err := call("a"); err != nil || len(calls.bySubject) > 0 {
			t.Errorf("Call() after the repair = %v, with running calls %v; want nil and none", err, calls.bySubject)
		}
	})
}

func TestPanicIsAnError(t *testing.T) {
	calls := &Calls{Max: 1}
	r := Call(t.Context(), calls, "", func(context.Context) (int, error) { panic("broken") })
	if r.Err == nil || !strings.Contains(r.Err.Error(), "broken") || calls.IsFull() {
		t.Errorf("Call() = %v, then IsFull() = %v; want the panic as an error, and false", r.Err, calls.IsFull())
	}
}
