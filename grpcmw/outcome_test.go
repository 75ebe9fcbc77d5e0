package grpcmw_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	testgrpc "google.golang.org/grpc/interop/grpc_testing"
	"google.golang.org/grpc/metadata"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/grpcmw"
)

// A limit on failed logins keeps the charge unless it has seen a good end.
func TestUnseenOutcomesStayCharged(t *testing.T) {
	for name, x := range map[string]struct {
		handler func(context.Context) error
		charged bool
	}{
		"a success":                         {func(context.Context) error { return nil }, false},
		"another status":                    {func(context.Context) error { return newStatus(codes.NotFound) }, false},
		"an error for an outer interceptor": {func(context.Context) error { return errors.New("wrong password") }, true},
		"a panic":                           {func(context.Context) error { panic("wrong password") }, true},
		"a deadline that is too near":       {func(context.Context) error { return newStatus(codes.DeadlineExceeded) }, true},
		"a canceled call":                   {func(context.Context) error { return newStatus(codes.Canceled) }, true},
		"any error after the deadline":      {func(ctx context.Context) error { <-ctx.Done(); return newStatus(codes.Internal) }, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			node, rule := newNode(t), bucket.MustRule("login", "5/hour fixed")
			limits := grpcmw.New(node, everybody, grpcmw.Log(slog.New(slog.DiscardHandler))).With(rule, grpcmw.OnlyStatus(codes.Unauthenticated))
			c := serve(t, limits, service{unary: x.handler, duplex: func(s testgrpc.TestService_FullDuplexCallServer) error { return x.handler(s.Context()) }})
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if _, err := c.FullDuplexCall(ctx); err != nil {
				t.Fatal(err)
			}
			call(ctx, c)
			time.Sleep(2 * time.Second)
			want := map[bool]int64{true: 3, false: 5}[x.charged]
			if d, err := node.Peek(t.Context(), rule, "everybody", 0); err != nil || d.Remaining != want {
				t.Errorf("%s: %d tokens are left, want %d; %v", name, d.Remaining, want, err)
			}
		})
	}
}

// The true cost replaces the first charge.
func TestCosts(t *testing.T) {
	byResponse := func(status codes.Code, response any) int64 {
		if r, ok := response.(*testgrpc.SimpleResponse); ok && status == codes.OK {
			return int64(len(r.Username))
		}
		if response != nil {
			t.Errorf("after %v the response is %#v, want nil", status, response)
		}
		return int64(status)
	}
	fails := func(context.Context) error { return newStatus(codes.NotFound) }
	times := func(context.Context) error { return context.DeadlineExceeded }
	panics := func(context.Context) error { panic("at the end") }
	costs := func(tokens int64) func(context.Context) error {
		return func(ctx context.Context) error { grpcmw.SetCost(ctx, tokens); return nil }
	}
	for name, x := range map[string]struct {
		opts  []grpcmw.Option
		unary func(context.Context) error
		cost  int64
	}{
		"1 by default": {nil, nil, 1},
		"fixed":        {[]grpcmw.Option{grpcmw.Cost(5)}, nil, 5},
		"of the request": {[]grpcmw.Option{grpcmw.CostBy(func(c *grpcmw.Call) (int64, error) {
			return int64(c.Request.(*testgrpc.SimpleRequest).ResponseSize), nil
		})}, nil, 0},
		"of the response":      {[]grpcmw.Option{grpcmw.CostAfter(byResponse)}, nil, 0},
		"of the status":        {[]grpcmw.Option{grpcmw.CostAfter(byResponse)}, fails, int64(codes.NotFound)},
		"of a context's error": {[]grpcmw.Option{grpcmw.CostAfter(byResponse)}, times, int64(codes.DeadlineExceeded)},
		"of a panic":           {[]grpcmw.Option{grpcmw.CostAfter(byResponse)}, panics, int64(codes.Internal)},
		"looked first":         {[]grpcmw.Option{grpcmw.CostAfter(byResponse), grpcmw.PeekFirst()}, fails, int64(codes.NotFound)},
		"only failures, one":   {[]grpcmw.Option{grpcmw.OnlyStatus(codes.NotFound)}, fails, 1},
		"only failures, none":  {[]grpcmw.Option{grpcmw.OnlyStatus(codes.NotFound)}, nil, 0},
		"by the handler":       {[]grpcmw.Option{grpcmw.Cost(5), grpcmw.CostByHandler()}, costs(30), 30},
	} {
		t.Run(name, func(t *testing.T) {
			node, rule := newNode(t), bucket.MustRule("api", "100/day")
			a := call(t.Context(), serve(t, newLimit(node, rule, everybody, x.opts...), service{unary: x.unary}))
			d, err := node.Peek(t.Context(), rule, "everybody", 0)
			if err != nil || d.Remaining != 100-x.cost {
				t.Errorf("%d tokens are left, %v, want %d", d.Remaining, err, 100-x.cost)
			}
			if md := metadata.Join(a.header, a.trailer); !strings.HasPrefix(valueOf(md, "ratelimit"), fmt.Sprintf(`"100 per 1 day";r=%d;`, d.Remaining)) {
				t.Errorf("metadata = %v, want ratelimit with r=%d", md, d.Remaining)
			}
		})
	}
}

// The handler of a stream reports the cost at the end.
func TestCostOfAStream(t *testing.T) {
	node, rule := newNode(t), bucket.MustRule("api", "100/day")
	s := service{duplex: func(s testgrpc.TestService_FullDuplexCallServer) error {
		err := s.Send(&testgrpc.StreamingOutputCallResponse{})
		grpcmw.SetCost(s.Context(), 30)
		return err
	}}
	_, err := kinds["bidi"](t.Context(), serve(t, newLimit(node, rule, everybody, grpcmw.CostByHandler()), s))
	checkCode(t, err, codes.OK)
	if d, err := node.Peek(t.Context(), rule, "everybody", 0); err != nil || d.Remaining != 70 {
		t.Errorf("Peek() = %d remaining, %v; want 70", d.Remaining, err)
	}
}
