package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/backchannel"
	"github.com/shoal-dev/shoal/internal/testutil/promise"
	"github.com/shoal-dev/shoal/test/simnet"
)

var phaseNames = map[phase]string{
	searching: "searching", joining: "joining", ready: "ready", leaving: "leaving",
	reporting: "reporting", failed: "failed", stopping: "stopping", closed: "closed",
}

// In every phase, each method and each release returns in time and without a panic. Close then
// leaves no goroutine behind, which synctest checks.
func TestEveryMethodInEveryPhase(t *testing.T) {
	for p := searching; p <= closed; p++ {
		if p >= ready {
			t.Run("standalone/"+phaseNames[p], func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					checkPhase(t, start(t, Config{Log: slog.New(slog.DiscardHandler)}), p)
				})
			})
		}
		t.Run("cluster/"+phaseNames[p], func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				t.Cleanup(simnet.Drain)
				network := simnet.New(simnet.Options{Seed: 1})
				startOn := func(host string) *Node {
					return start(t, Config{
						Cluster: "test", Bind: "0.0.0.0:7946", Seeds: []string{"10.0.0.1"}, Insecure: true,
						Network: network.Host(host), Log: slog.New(slog.DiscardHandler),
					})
				}
				startOn("10.0.0.1")
				n := startOn("10.0.0.2")
				checkPhase(t, n, p)
				if hasLeft := p != failed; hasLeft && !n.view.Leaving {
					t.Error("the last view of the replica accepts partitions")
				}
			})
		})
	}
}

// checkPhase brings a new node into a phase, calls all methods, and closes the node.
func checkPhase(t *testing.T, n *Node, p phase) {
	if p >= ready {
		if err := n.WaitReady(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	var calls []func()
	if p >= ready { // earlier, the calls could outlast the phase
		calls = append(calls, releasesAndRefunds(t, n)...)
	}
	calls = append(calls, allMethods(t, n, reflect.ValueOf(n))...)
	calls = append(calls, allMethods(t, n, reflect.ValueOf(struct{ backchannel.Turns }{backchannel.TurnsOf(n)}))...)

	var running sync.WaitGroup
	var wantPanics int64
	switch {
	case p == failed:
		wantPanics = 1
		n.background("test", func() { panic("a bug") })
	case p >= leaving:
		running.Go(func() { _ = n.Close() })
	}
	<-n.life.ctxUntil[p].Done()
	if want := p == ready || p == failed; n.Ready() != want {
		t.Errorf("Ready() = %t, want %t", !want, want)
	}

	began := time.Now()
	for _, call := range calls {
		running.Go(call)
	}
	running.Wait()
	if err := n.Close(); err != nil {
		t.Errorf("Close() = %v, want nil", err)
	}
	if took := time.Since(began); took > promise.CloseTimeout {
		t.Errorf("the calls and Close took %v", took)
	}
	if got := n.life.phase(); got != closed || n.Ready() {
		t.Errorf("after Close the phase is %s, and Ready is %t", phaseNames[got], n.Ready())
	}
	if got := n.Metrics().Panics; got != wantPanics {
		t.Errorf("%d panics, want %d", got, wantPanics)
	}
}

// releasesAndRefunds starts some requests, and returns the calls that end them.
func releasesAndRefunds(t *testing.T, n *Node) (calls []func()) {
	for i := range 8 { // some keys have another owner
		key := fmt.Sprint("earlier key ", i)
		concurrent := bucket.MustRule("export", "2 concurrent")
		first, _, errFirst := n.Acquire(t.Context(), concurrent, key)
		second, _, errSecond := n.AcquireWait(t.Context(), concurrent, key)
		if err := errors.Join(errFirst, errSecond); err != nil {
			t.Fatal(err)
		}
		calls = append(calls, first, second)
		for _, rule := range []*bucket.Rule{bucket.MustRule("api", "100/hour"), bucket.MustRule("fast", "100/hour; slack 10")} {
			d, err := n.Take(t.Context(), rule, key, 1)
			if err != nil {
				t.Fatal(err)
			}
			calls = append(calls, func() { checkError(t, "Refund", n.Refund(t.Context(), d.Receipt)) })
		}
	}
	return calls
}

// allMethods returns calls of all exported methods of node but Close, with each kind of rule and some keys.
// Each call releases the slot that it gets.
func allMethods(t *testing.T, n *Node, node reflect.Value) (calls []func()) {
	for i := range node.NumMethod() {
		name, method := node.Type().Method(i).Name, node.Method(i)
		if name == "Close" || name == "Format" { // Format only calls String
			continue
		}
		for j, limits := range slices.Repeat([]string{"100/hour", "100/hour; slack 10", "2 concurrent"}, 3) {
			if strings.HasSuffix(name, "Quota") {
				limits = strings.Replace(limits, "hour", "day calendar", 1)
			}
			rule, key := bucket.MustRule(fmt.Sprint(name, j), limits), fmt.Sprint(j)
			calls = append(calls, func() {
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
				defer cancel()
				var receipt bucket.Receipt
				if name == "Settle" || name == "Refund" {
					d, _ := n.Take(ctx, rule, key, 2)
					receipt = d.Receipt
				}
				if name == "Settle" && receipt.Tokens() == 0 {
					return
				}
				var lease Lease
				if name == "RenewLease" || name == "ReleaseLease" {
					lease, _, _ = n.AcquireLease(ctx, rule, key, time.Minute)
				}
				args := arguments(t, method.Type(), ctx, rule, key, int64(1), time.Minute, time.Now(), receipt, lease,
					Override{Rule: rule.Name(), AllKeys: true, Change: "mode shadow", Until: time.Now().Add(time.Hour), By: "alice"},
					[]bucket.Charge{{Rule: rule, Key: key, Tokens: 1}})
				for _, result := range method.Call(args) {
					switch result := result.Interface().(type) {
					case func():
						result()
					case error:
						checkError(t, name, result)
					}
				}
			})
		}
	}
	return calls
}

// arguments chooses for each parameter of a function the value with its type.
func arguments(t *testing.T, function reflect.Type, values ...any) (args []reflect.Value) {
	for in := range function.Ins() {
		j := slices.IndexFunc(values, func(v any) bool { return reflect.TypeOf(v).AssignableTo(in) })
		if j < 0 {
			t.Errorf("no value of type %v for %v", in, function)
			return nil
		}
		args = append(args, reflect.ValueOf(values[j]))
	}
	return args
}

// checkError fails the test for an error that neither the phase nor the arguments explain.
func checkError(t *testing.T, method string, err error) {
	expected := []error{nil, bucket.ErrClosed, bucket.ErrNoOwner, bucket.ErrNotRateLimit, bucket.ErrNotConcurrencyLimit, bucket.ErrBadReceipt, ErrBadLease, ErrUnknownOverride, bucket.ErrNoQuota}
	if !slices.ContainsFunc(expected, func(e error) bool { return errors.Is(err, e) }) {
		t.Errorf("%s() = %v, want one of %v", method, err, expected)
	}
}

// A node that isn't ready doesn't become ready by a panic, and a panic ends the hand-over.
func TestPanicOutsideOfThePhaseReady(t *testing.T) {
	for _, p := range []phase{searching, joining, leaving, reporting} {
		l := newLifecycle(t.Context())
		l.advance(p)
		l.fail(errPanic)
		if cause := context.Cause(l.ctxUntil[failed]); l.phase() != closed || cause != errPanic {
			t.Errorf("after a panic while %s, the phase is %s, with the cause %v", phaseNames[p], phaseNames[l.phase()], cause)
		}
	}
}
