package outgoing

import (
	"context"
	"errors"
	"io"
	"regexp"
	"strconv"
	"sync"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/shoal-dev/shoal/bucket"
)

// Interceptor has interceptors for gRPC clients that start each call at its turn:
//
//	limit := &outgoing.Interceptor{Limiter: node, Rule: rule}
//	conn, err := grpc.NewClient(target,
//		grpc.WithChainUnaryInterceptor(limit.Unary()),
//		grpc.WithChainStreamInterceptor(limit.Stream()))
//
// A call that gets no turn fails with a *WaitError, which has a gRPC status. The retries of a gRPC
// service config happen below all interceptors, so they are not paced; an interceptor that retries
// belongs before this one in the chain.
//
// An Interceptor is safe for concurrent use. The fields must not change after the first call. Those
// without a comment are as in Transport.
type Interceptor struct {
	Limiter bucket.Limiter
	Rule    *bucket.Rule
	// Cost returns the tokens that a call takes from Rule. method is the full method,
	// "/package.Service/Method". request is nil for a stream. The tokens come back if the provider
	// refuses the call, or answers only with UNAUTHENTICATED, PERMISSION_DENIED, UNIMPLEMENTED or
	// UNAVAILABLE.
	Cost       func(ctx context.Context, method string, request any) int64
	Requests   *bucket.Rule
	Concurrent *bucket.Rule

	// Key returns the key under which a call is counted and paused. Default: the target of the
	// connection.
	Key func(ctx context.Context, method string) string
	// Group returns the group of a call. request is nil for a stream. Default: the method and
	// the size of the request.
	Group func(ctx context.Context, method string, request any) string
	// Pause returns the time for which a failed call asks all calls to pause, or 0. Default:
	// RetryInfo.
	Pause func(err error, trailer metadata.MD) time.Duration

	MaxWait  time.Duration
	MaxPause time.Duration
	// MaxTries is the largest number of times that a unary call is sent. Default: 1. A call is sent
	// again only if the provider has asked for a pause that ends in time, and if its method is
	// Idempotent.
	MaxTries int
	// Idempotent reports whether it is safe to call a method twice. MaxTries above 1 requires it.
	Idempotent func(method string) bool

	pauses   pauses
	patience patience
}

// Unary returns the interceptor for unary calls.
func (i *Interceptor) Unary() grpc.UnaryClientInterceptor {
	return func(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		c, err := i.newCall(ctx, method, request, conn)
		if err != nil {
			return err
		}
		for {
			release, err := c.start(ctx)
			if err != nil {
				return err
			}
			var trailer metadata.MD
			var provider peer.Peer
			observed := append([]grpc.CallOption{grpc.Trailer(&trailer), grpc.Peer(&provider)}, opts...)
			err = invoke(ctx, method, request, reply, conn, observed...)
			a := i.answer(err, trailer, provider.Addr != nil)
			c.finish(ctx, a)
			release()
			if !c.canRetry(ctx, a) || !i.Idempotent(method) {
				return err
			}
		}
	}
}

// Stream returns the interceptor for streams. A stream is one call, whatever the number of its
// messages, and is never opened again. It holds its slot until RecvMsg has reported its end, or the
// caller's context ends. Closing the connection isn't enough.
func (i *Interceptor) Stream() grpc.StreamClientInterceptor {
	return func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
		c, err := i.newCall(ctx, method, nil, conn)
		if err != nil {
			return nil, err
		}
		release, err := c.start(ctx)
		if err != nil {
			return nil, err
		}
		inner, err := open(ctx, desc, conn, method, opts...)
		if err != nil {
			c.finish(ctx, i.answer(err, nil, false))
			release()
			return nil, err
		}
		return &stream{ClientStream: inner, interceptor: i, call: c, ctx: ctx, hasOneReply: !desc.ServerStreams,
			release: release, stopWatching: context.AfterFunc(ctx, release)}, nil
	}
}

// stream notices the end of a ClientStream.
type stream struct {
	grpc.ClientStream
	interceptor  *Interceptor
	call         *call
	ctx          context.Context
	hasOneReply  bool
	hasReplied   bool
	release      func()
	stopWatching func() bool // ctx
	ended        sync.Once
}

func (s *stream) SendMsg(message any) error {
	err := s.ClientStream.SendMsg(message)
	if err != nil && err != io.EOF { // after io.EOF, RecvMsg has the status
		s.end(answer{outcome: lost})
	}
	return err
}

func (s *stream) RecvMsg(message any) error {
	err := s.ClientStream.RecvMsg(message)
	switch {
	case err == nil && !s.hasOneReply:
		s.hasReplied = true
	case err == nil, err == io.EOF:
		s.end(answer{outcome: served})
	default:
		a := s.interceptor.answer(err, s.Trailer(), true)
		if s.hasReplied { // work that was done keeps its charge
			a.outcome = served
		}
		s.end(a)
	}
	return err
}

func (s *stream) end(a answer) {
	s.ended.Do(func() {
		s.call.finish(s.ctx, a)
		s.stopWatching()
		s.release()
	})
}

func (i *Interceptor) newCall(ctx context.Context, method string, request any, conn *grpc.ClientConn) (*call, error) {
	if i.MaxTries > 1 && i.Idempotent == nil {
		return nil, errors.New("outgoing: MaxTries is above 1, but the field Idempotent is nil; say which methods are safe to call twice")
	}
	key, cost := conn.Target(), int64(1)
	if i.Key != nil {
		key = i.Key(ctx, method)
	}
	if i.Cost != nil {
		cost = i.Cost(ctx, method, request)
	}
	return newCall(ctx, limits{
		limiter: i.Limiter, rule: i.Rule, requests: i.Requests, concurrent: i.Concurrent, hasCost: i.Cost != nil,
		maxWait: i.MaxWait, maxPause: i.MaxPause, maxTries: i.MaxTries, pauses: &i.pauses, patience: &i.patience,
	}, key, i.group(ctx, method, request), cost)
}

func (i *Interceptor) group(ctx context.Context, method string, request any) string {
	if i.Group != nil {
		return i.Group(ctx, method, request)
	}
	message, _ := request.(proto.Message) // the size of nil is 0
	return method + " " + strconv.Itoa(proto.Size(message))
}

func (i *Interceptor) answer(err error, trailer metadata.MD, wasConnected bool) answer {
	if err == nil {
		return answer{outcome: served}
	}
	pauseOf := i.Pause
	if pauseOf == nil {
		pauseOf = RetryInfo
	}
	if pause := pauseOf(err, trailer); pause > 0 {
		return answer{outcome: turnedAway, pause: pause}
	}
	return answer{outcome: outcomeOf(status.Code(err), trailer, wasConnected)}
}

// outcomeOf returns the outcome of a call that has failed without asking for a pause.
func outcomeOf(code codes.Code, trailer metadata.MD, wasConnected bool) outcome {
	switch code {
	case codes.Unauthenticated, codes.PermissionDenied, codes.Unimplemented:
		return turnedAway
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
		// A broken connection is UNAVAILABLE too. But only the provider sends a response of the
		// form "Trailers-Only", which has its content type in the trailer.
		if code == codes.Unavailable && len(trailer.Get("content-type")) > 0 {
			return turnedAway
		}
		if !wasConnected {
			return unsent
		}
		return lost
	}
	return served
}

// RetryInfo returns the time for which a failed call asks to pause, or 0. The status must be
// RESOURCE_EXHAUSTED or UNAVAILABLE, and the time is in a google.rpc.RetryInfo among its details,
// or in the trailer grpc-retry-pushback-ms (gRFC A6). RESOURCE_EXHAUSTED without a time counts as a
// second, unless it is gRPC's own error for a message that is too large.
func RetryInfo(err error, trailer metadata.MD) time.Duration {
	s := status.Convert(err)
	if s.Code() != codes.ResourceExhausted && s.Code() != codes.Unavailable {
		return 0
	}
	for _, detail := range s.Details() {
		if info, ok := detail.(*errdetails.RetryInfo); ok {
			return seconds(info.GetRetryDelay().AsDuration().Seconds())
		}
	}
	for _, value := range trailer.Get("grpc-retry-pushback-ms") {
		if ms, err := strconv.ParseUint(value, 10, 32); err == nil {
			return seconds(float64(ms) / 1000)
		}
	}
	if s.Code() == codes.ResourceExhausted && !tooLarge.MatchString(s.Message()) {
		return time.Second
	}
	return 0
}

// tooLarge matches what the gRPC libraries say about an oversized message.
var tooLarge = regexp.MustCompile(`(?i)message.* (larger than max|too large|exceeds (the )?maximum)`)
