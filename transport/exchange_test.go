package transport

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// A requester waits 20 ms for the owner, asks the standby too, and has 60 ms in all.
func TestFirstDecision(t *testing.T) {
	for _, tt := range []struct {
		name           string
		owner, standby time.Duration // until the answer
		notOwner       bool          // the answer of the standby
		by             uint64        // the decider, or 0
		took           time.Duration
	}{
		{name: "the owner in time", owner: 10 * ms, by: 2, took: 10 * ms},
		{name: "the owner late", owner: 30 * ms, standby: 20 * ms, by: 2, took: 32 * ms},
		{name: "the standby", owner: 50 * ms, standby: 10 * ms, by: 3, took: 32 * ms},
		{name: "both", owner: 30 * ms, standby: 10 * ms, by: 2, took: 32 * ms},
		{name: "the owner, after the standby knew nothing", owner: 40 * ms, standby: 10 * ms, notOwner: true, by: 2, took: 40 * ms},
		{name: "none", owner: time.Second, standby: time.Second, took: 60 * ms},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &simulation{T: t, start: time.Now(), rule: testRule(t, 1)}
				toOwner, toStandby := s.slowPeer(tt.owner, Answer{}), s.slowPeer(tt.standby, Answer{NotOwner: tt.notOwner})
				owner, standby := s.calls.Get(), s.calls.Get()
				owner.Request, standby.Request = s.request(1), s.request(1)
				var first *Exchange
				s.took(tt.took-2*ms, tt.took, func() {
					if err := toOwner.Send(owner, s.now().Add(60*ms)); err != nil {
						t.Error(err)
					}
					if !Await(t.Context(), time.After(20*ms), owner, nil) {
						if err := toStandby.Send(standby, s.now().Add(40*ms)); err != nil {
							t.Error(err)
						}
						time.Sleep(12 * ms) // until both answers are there
					}
					for first == nil && (owner.IsWaiting() || owner.IsDecided() || standby.IsWaiting()) {
						if !owner.IsDecided() {
							Await(t.Context(), nil, owner, standby)
						}
						if owner.IsDecided() {
							first = owner
						} else if standby.IsDecided() {
							first = standby
						}
					}
				})
				if want := map[uint64]*Exchange{2: owner, 3: standby}[tt.by]; first != want {
					t.Errorf("the owner's answer is %+v, the standby's answer is %+v", owner.Answer, standby.Answer)
				}
				s.calls.Put(owner)
				s.calls.Put(standby)
				for range 2 { // an Exchange that waits must not return to another caller
					if ex := s.calls.Get(); ex.pending || len(ex.done) > 0 {
						t.Errorf("the pool has an Exchange that waits: %+v", ex)
					}
				}
			})
		})
	}
}

// A Batch asks two peers, and waits for at most 40 ms.
func TestBatch(t *testing.T) {
	for _, tt := range []struct {
		name          string
		first, second time.Duration // until the answer
		notOwner      bool          // the second answer
		expiry        time.Duration // of the second request
		callerWaits   time.Duration
		took          time.Duration
	}{
		{"both decide", 20 * ms, 10 * ms, false, time.Second, time.Second, 20 * ms},
		{"one is late", 10 * ms, 50 * ms, false, time.Second, time.Second, 40 * ms},
		{"one redirects", 30 * ms, 10 * ms, true, time.Second, time.Second, 10 * ms},
		{"one expires", 30 * ms, 50 * ms, false, 15 * ms, time.Second, 15 * ms},
		{"the caller gives up", 20 * ms, 10 * ms, false, time.Second, 5 * ms, 5 * ms},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &simulation{T: t, start: time.Now(), rule: testRule(t, 1)}
				toFirst, toSecond := s.slowPeer(tt.first, Answer{}), s.slowPeer(tt.second, Answer{NotOwner: tt.notOwner})
				var batches Batches
				for range 2 { // a Batch from the pool knows nothing of its last use
					ctx, cancel := context.WithTimeout(t.Context(), tt.callerWaits)
					defer cancel()
					b, first, second := batches.Get(), s.calls.Get(), s.calls.Get()
					first.Request, second.Request = s.request(1), s.request(2)
					if err := errors.Join(b.Add(toFirst, first, s.now().Add(time.Second)), b.Add(toSecond, second, s.now().Add(tt.expiry))); err != nil {
						t.Fatal(err)
					}
					b.Send()
					s.took(tt.took-ms, tt.took, func() { b.Await(ctx, 40*ms) })
					batches.Put(b)
					if first.IsWaiting() {
						Await(t.Context(), nil, first, nil)
					}
					if !first.IsDecided() {
						t.Errorf("the first exchange = %+v, want a verdict", first)
					}
					time.Sleep(50 * ms)
				}
			})
		})
	}
}

// slowPeer returns a peer that answers each request after the time d.
func (s *simulation) slowPeer(d time.Duration, a Answer) *Peer {
	stream := newFakeStream(s.T)
	stream.serve = func(frame []byte) {
		time.AfterFunc(d, func() {
			answer := stream.echo(frame)
			var e encodedAnswer
			e.encode(&a)
			copy(answer[answersStart+8:], e[:])
			stream.answers <- answer
		})
	}
	p := s.fakePeer()
	go stream.use(p)
	s.Cleanup(stream.hangUp)
	synctest.Wait()
	return p
}

func TestUnknownStatusFromAPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &simulation{T: t, start: time.Now(), rule: testRule(t, 1)}
		stream := newFakeStream(t)
		stream.serve = func(frame []byte) {
			answer := stream.echo(frame)
			answer[answersStart+8] = 200
			stream.answers <- answer
		}
		p := s.fakePeer()
		go stream.use(p)
		defer stream.hangUp()
		synctest.Wait()
		s.ask(p, 1, time.Second, ErrUnavailable)
	})
}
