package grpcmw_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	testgrpc "google.golang.org/grpc/interop/grpc_testing"
	"google.golang.org/grpc/metadata"
	_ "google.golang.org/grpc/reflection" // defines the service that a test exempts

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/grpcmw"
)

const testService = "/grpc.testing.TestService/"

// Only and Except choose the methods of a limit, and SkipIf the calls.
func TestMethodsOfALimit(t *testing.T) {
	unary, empty := testService+"UnaryCall", testService+"EmptyCall"
	for name, x := range map[string]struct {
		option  grpcmw.Option
		limited []string
	}{
		"a method":          {grpcmw.Only(unary), []string{unary}},
		"two methods":       {grpcmw.Only(unary, empty), []string{unary, empty}},
		"a service":         {grpcmw.Only(testService), []string{unary, empty}},
		"another service":   {grpcmw.Only("/grpc.testing.UnimplementedService/"), nil},
		"an exempt method":  {grpcmw.Except(unary), []string{empty}},
		"an exempt service": {grpcmw.Except(testService), nil},
		"a function":        {grpcmw.SkipIf(func(c *grpcmw.Call) bool { return c.Method == unary }), []string{empty}},
		"probes, tools":     {grpcmw.Except("/grpc.health.v1.Health/", "/grpc.reflection.v1.ServerReflection/"), []string{unary, empty}},
		"an exempt key":     {grpcmw.FirstOf(grpcmw.Metadata("x-user"), grpcmw.Exempt()), nil},
	} {
		t.Run(name, func(t *testing.T) {
			f := &fake{d: allowed}
			c := serve(t, grpcmw.New(f, grpcmw.Method()).Limit("api", "10/minute", x.option), service{})
			checkCode(t, call(t.Context(), c).err, codes.OK)
			_, err := c.EmptyCall(t.Context(), &testgrpc.Empty{})
			checkCode(t, err, codes.OK)
			var want []take
			for _, method := range x.limited {
				want = append(want, take{"api", method, 1})
			}
			f.check(t, want...)
		})
	}
}

// An exemption includes messages.
func TestExemptStreams(t *testing.T) {
	f := &fake{d: allowed}
	for name, limits := range map[string]*grpcmw.Limits{
		"by name":       grpcmw.New(f, everybody, grpcmw.Except(testService)).Limit("calls", "1/day").Limit("messages", "1/day", grpcmw.PerMessage()),
		"by a function": grpcmw.New(f, everybody).RuleBy(func(*grpcmw.Call) *bucket.Rule { return nil }, grpcmw.PerMessage()),
		"no limit":      grpcmw.New(f, everybody),
	} {
		t.Run(name, func(t *testing.T) {
			c := serve(t, limits, service{})
			_, err := kinds["bidi"](t.Context(), c)
			checkCode(t, err, codes.OK)
			checkCode(t, call(t.Context(), c).err, codes.OK)
			f.check(t)
		})
	}
}

func TestRuleBy(t *testing.T) {
	plans := map[string]*bucket.Rule{"free": bucket.MustRule("free", "1/day"), "paid": bucket.MustRule("paid", "2/day")}
	c := serve(t, grpcmw.New(newNode(t), everybody).RuleBy(func(c *grpcmw.Call) *bucket.Rule {
		return plans[strings.Join(metadata.ValueFromIncomingContext(c, "plan"), "")]
	}), service{})
	for plan, want := range map[string][]codes.Code{
		"free":  {codes.OK, codes.ResourceExhausted},
		"paid":  {codes.OK, codes.OK, codes.ResourceExhausted},
		"staff": {codes.OK, codes.OK, codes.OK},
	} {
		for _, code := range want {
			a := call(metadata.AppendToOutgoingContext(t.Context(), "plan", plan), c)
			checkCode(t, a.err, code)
			if md := metadata.Join(a.header, a.trailer); (valueOf(md, "ratelimit-policy") != "") != (plan != "staff") {
				t.Errorf("%s: got %v", plan, md)
			}
		}
	}
}

// The true cost replaces the first charge.
func TestCosts(t *testing.T) {
	byResponse := func(status codes.Code, response any) int64 {
		if r, ok := response.(*testgrpc.SimpleResponse); ok && status == codes.OK {
			return int64(len(r.Username))
		}
		if response != nil {
			t.Errorf("after %v the response is %#v", status, response)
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
		"of the response":        {[]grpcmw.Option{grpcmw.CostAfter(byResponse)}, nil, 0},
		"of the status":          {[]grpcmw.Option{grpcmw.CostAfter(byResponse)}, fails, int64(codes.NotFound)},
		"of a context's error":   {[]grpcmw.Option{grpcmw.CostAfter(byResponse)}, times, int64(codes.DeadlineExceeded)},
		"of a panic":             {[]grpcmw.Option{grpcmw.CostAfter(byResponse)}, panics, int64(codes.Internal)},
		"looked first":           {[]grpcmw.Option{grpcmw.CostAfter(byResponse), grpcmw.LookFirst()}, fails, int64(codes.NotFound)},
		"only failures, one":     {[]grpcmw.Option{grpcmw.OnlyStatus(codes.NotFound)}, fails, 1},
		"only failures, none":    {[]grpcmw.Option{grpcmw.OnlyStatus(codes.NotFound)}, nil, 0},
		"by the handler":         {[]grpcmw.Option{grpcmw.Cost(5), grpcmw.CostByHandler()}, costs(30), 30},
		"not set by the handler": {[]grpcmw.Option{grpcmw.Cost(5), grpcmw.CostByHandler()}, nil, 5},
		"set for no limit":       {[]grpcmw.Option{grpcmw.Cost(5)}, costs(30), 5},
	} {
		t.Run(name, func(t *testing.T) {
			node, rule := newNode(t), bucket.MustRule("api", "100/day")
			a := call(t.Context(), serve(t, newLimit(node, rule, everybody, x.opts...), service{unary: x.unary}))
			d, err := node.Peek(t.Context(), rule, "everybody", 0)
			if err != nil || d.Remaining != 100-x.cost {
				t.Errorf("%d tokens are left, %v, want %d", d.Remaining, err, 100-x.cost)
			}
			if md := metadata.Join(a.header, a.trailer); !strings.HasPrefix(valueOf(md, "ratelimit"), fmt.Sprintf(`"100 per 1 day";r=%d;`, d.Remaining)) {
				t.Errorf("got %v", md)
			}
		})
	}
}

// The handler of a stream tells the cost at the end.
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
		t.Errorf("%d tokens are left, %v", d.Remaining, err)
	}
}

// Construction fails with every fault and a remedy.
func TestFaults(t *testing.T) {
	limits := grpcmw.New(newNode(t), everybody).Limit("api", "10/minute")
	after := func(codes.Code, any) int64 { return 0 }
	for name, x := range map[string]struct {
		construct func()
		words     []string
	}{
		"nothing":          {func() { grpcmw.New(nil, nil, nil) }, []string{"New: ", "no limiter", "no key function", "an option is nil"}},
		"a text":           {func() { limits.Limit("x", "often") }, []string{"Limit: ", "often"}},
		"a penalty's text": {func() { limits.Penalty("x", "often") }, []string{"Penalty: ", "often"}},
		"no rule":          {func() { limits.Rule(nil) }, []string{"bucket.ParseRule"}},
		"no function":      {func() { limits.RuleBy(nil) }, []string{"no function"}},
		"nil functions": {func() {
			limits.Limit("x", "1/second", grpcmw.CostBy(nil), grpcmw.CostAfter(nil), grpcmw.SkipIf(nil), grpcmw.Log(nil), grpcmw.KeyFunc(nil))
		}, []string{"CostBy has no", "CostAfter has no", "SkipIf has no", "Log has no", "no key function"}},
		"nothing named":         {func() { limits.Limit("x", "1/second", grpcmw.Only(), grpcmw.Except(), grpcmw.OnlyStatus()) }, []string{"Only names no", "Except names no", "OnlyStatus has no"}},
		"a negative cost":       {func() { limits.Limit("x", "1/second", grpcmw.Cost(-1)) }, []string{"Cost is -1"}},
		"two costs":             {func() { limits.Limit("x", "1/second", grpcmw.CostAfter(after), grpcmw.CostByHandler()) }, []string{"leave one out"}},
		"two limits, one name":  {func() { limits.Limit("api", "11/minute") }, []string{"one name"}},
		"a debt of a log":       {func() { limits.Limit("x", "5/minute log", grpcmw.CostByHandler()) }, []string{"a log has no debt"}},
		"slots for messages":    {func() { limits.Limit("x", "2 concurrent", grpcmw.PerMessage()) }, []string{`rule "x"`, "messages don't run"}},
		"waiting for slots":     {func() { limits.Limit("x", "2 concurrent", grpcmw.Wait()) }, []string{`rule "x"`, "don't wait"}},
		"a late cost":           {func() { limits.Limit("x", "1/second", grpcmw.PerMessage(), grpcmw.CostByHandler()) }, []string{"PerMessage"}},
		"a penalty of messages": {func() { limits.Penalty("x", "1/second", grpcmw.PerMessage()) }, []string{"PerMessage"}},
		"names": {func() { limits.Limit("x", "1/second", grpcmw.Only("", "/", "//", "//y", "/x", "x/y", "/x/y/")) },
			[]string{`"" names`, `"/" names`, `"//" names`, `"//y" names`, `"/x" names`, `"x/y" names`, `"/x/y/" names`, "/package.Service/Method"}},
		"an unknown service": {func() { limits.Limit("x", "1/second", grpcmw.Except("/grpc.testing.TestServices/")) }, []string{"defines the service grpc.testing.TestServices", "SkipIf"}},
		"an unknown method":  {func() { limits.Limit("x", "1/second", grpcmw.Only(testService+"Unary")) }, []string{"only the methods EmptyCall, UnaryCall"}},
		"keys":               {func() { grpcmw.All(everybody, nil) }, []string{"All: key function 1 is nil"}},
		"no hops":            {func() { grpcmw.TrustHops(0) }, []string{"0 hops"}},
		"too many hops":      {func() { grpcmw.TrustHops(1000) }, []string{"TrustHops"}},
		"no names":           {func() { grpcmw.TrustHeader("") }, []string{"the name of a header"}},
		"no metadata":        {func() { grpcmw.Metadata("") }, []string{"a name"}},
		"no constant":        {func() { grpcmw.Const("") }, []string{"a key"}},
	} {
		t.Run(name, func(t *testing.T) {
			defer func() {
				message, _ := recover().(string)
				for _, word := range append(x.words, "grpcmw: ") {
					if !strings.Contains(message, word) {
						t.Errorf("no %q in %q", word, message)
					}
				}
			}()
			x.construct()
		})
	}
}
