package grpcmw_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	testgrpc "google.golang.org/grpc/interop/grpc_testing"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/grpcmw"
)

const oneAtATime = `"1 concurrent";q=1;qu="concurrent-requests"`

// A unary call has its slot until the handler returns, fails or panics.
func TestRunningUnaryCalls(t *testing.T) {
	for name, end := range map[string]struct {
		handler func() error
		code    codes.Code
	}{
		"returns": {func() error { return nil }, codes.OK},
		"fails":   {func() error { return newStatus(codes.NotFound) }, codes.NotFound},
		"panics":  {func() error { panic("at the end") }, codes.Unknown},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := service{unary: func(context.Context) error { time.Sleep(time.Second); return end.handler() }}
				c := serve(t, newLimit(newNode(t), bucket.MustRule("one", "1 concurrent"), everybody), s)
				running := make(chan result, 1)
				go func() { running <- call(t.Context(), c) }()
				synctest.Wait()
				a := call(t.Context(), c)
				if after := checkDenial(t, a.err, "one", "1 concurrent"); after != -1 {
					t.Errorf("RetryInfo has %v, but the time is unknown", after)
				}
				checkFields(t, a.trailer, `"1 concurrent";r=0`, oneAtATime)
				a = <-running
				checkCode(t, a.err, end.code)
				if name == "returns" {
					checkFields(t, a.header, `"1 concurrent";r=0`, oneAtATime)
				}
				time.Sleep(time.Second) // the slot is released after the response
				checkCode(t, call(t.Context(), c).err, end.code)
			})
		})
	}
}

// A stream has its slot until the handler returns, even if the client has gone earlier.
func TestRunningStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := service{duplex: func(s testgrpc.TestService_FullDuplexCallServer) error {
			<-s.Context().Done()
			time.Sleep(time.Minute)
			panic("at the end")
		}}
		c := serve(t, newLimit(newNode(t), bucket.MustRule("one", "1 concurrent"), everybody), s)
		ctx, hangUp := context.WithCancel(t.Context())
		if _, err := c.FullDuplexCall(ctx); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		checkBusy := func() {
			t.Helper()
			_, err := kinds["client"](t.Context(), c)
			checkDenial(t, err, "one", "1 concurrent")
		}
		checkBusy()
		hangUp()
		time.Sleep(59 * time.Second)
		checkBusy()
		time.Sleep(2 * time.Second)
		for range 2 { // one after the other
			_, err := kinds["client"](t.Context(), c)
			checkCode(t, err, codes.OK)
			time.Sleep(time.Second)
		}
	})
}

func TestPanicOfCostAfterFreesTheSlot(t *testing.T) {
	node, slots := newNode(t), bucket.MustRule("slots", "1 concurrent")
	limits := grpcmw.New(node, everybody).With(slots).Rule("rule", "9/hour", grpcmw.CostAfter(func(codes.Code, any) int64 { panic("no cost") }))
	if call(t.Context(), serve(t, limits, service{})).err == nil {
		t.Error("no panic")
	}
	if _, d, err := node.Acquire(t.Context(), slots, "everybody"); err != nil || !d.Allowed {
		t.Errorf("the slot is not free: %v", err)
	}
}
